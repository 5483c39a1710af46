// Package login finds out who a client is: by a password (SCRAM, PLAIN, and for HTTP) or by
// a signed token (OAUTHBEARER). It keeps the users, and answers the API keys about them.
//
// What holds:
//
//   - No password is stored, only SCRAM's salted verifiers; PLAIN is checked against them.
//   - A name that does not exist looks like a wrong password, in words and in work.
//   - A failure costs the connection that made it time. Nothing is held against a user or an
//     address, so that nobody can lock anybody out.
//   - Nothing that a client has sent gets into the log, but the name of a user who exists:
//     people type passwords where the name belongs.
//   - Logins ask the cached view alone, and go on while etcd is away.
//
// # Rows
//
// Users are dynamic configs of the metadata, which the bucket's cuts and restores carry:
//
//	configs/scram/NAME        for SCRAM-SHA-256, SCRAM-SHA-512 or both, as in RFC 5803:
//	                          iterations:salt$StoredKey:ServerKey, the last three in base64
//	configs/first-admin/NAME  made: true. That first administrator is not made again
package login
