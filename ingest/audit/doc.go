// Package audit keeps a broker's log of who did what, and who was refused: a file of its own
// with one JSON object on each line.
//
//	{"time":"2026-03-01T12:00:00.123Z","principal":"User:alice","host":"10.0.0.7","client":"ops",
//	 "action":"DeleteTopics","resource":"topic:orders","outcome":"done"}
//
// Every change that was made is written and synced before its answer leaves. What anybody
// can cause at will (refusals, failures) must neither fill the disk nor push changes out of
// the log: in a minute the same event is written once, and so many of one principal and of
// all; "omitted" in the next line tells how many were not.
//
// Nor may changes that somebody makes again and again: what one principal writes beyond a
// daily share goes to FILE.excess.
//
// The file is opened for each write, so it may be moved away at any time. A full one becomes
// FILE.1, that FILE.2, and so on. What cannot be written goes into the broker's own log.
package audit
