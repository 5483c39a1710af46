// Package lag remembers for a day how many records groups were behind, without clock or I/O.
//
// A History is kept as a file, which may be lost at no cost but that of the charts:
//
//	"TCLAG" 1      magic and version
//	gob            map[Key][]Point
package lag

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// Step is the time between the points of the last half hour. Of older ones the
	// highest of every five minutes stays: 462 points in a day, of 8 bytes each.
	Step    = 10 * time.Second
	fineFor = 30 * time.Minute
	coarse  = 5 * time.Minute
	keptFor = 24 * time.Hour
	// MaxSeries bounds the pairs of group and topic that a History has.
	MaxSeries = 4096

	magic = "TCLAG\x01"
)

// Key names a series.
type Key struct{ Group, Topic string }

// Point is a lag at a time.
type Point struct {
	// At is in seconds since 1970.
	At      uint32  `json:"at"`
	Records float32 `json:"records"`
}

// History has series of points, the oldest first.
type History map[Key][]Point

// Add notes the lags of one moment, and thins out or forgets what has grown old. Where
// there is no room for all, series that have ended give way to those that go on.
func (h History) Add(now time.Time, lags map[Key]int64) {
	if len(h) >= MaxSeries {
		maps.DeleteFunc(h, func(k Key, points []Point) bool {
			_, goesOn := lags[k]
			return !goesOn && points[len(points)-1].At < seconds(now.Add(-coarse))
		})
	}
	at := seconds(now.Truncate(Step))
	for k, records := range lags {
		if points, known := h[k]; known || len(h) < MaxSeries {
			// A clock that was set back takes its future with it.
			points = slices.DeleteFunc(points, func(p Point) bool { return p.At >= at })
			h[k] = append(points, Point{at, float32(records)})
		}
	}
	for k, points := range h {
		if h[k] = thin(points, now); len(h[k]) == 0 {
			delete(h, k)
		}
	}
}

func seconds(t time.Time) uint32 { return uint32(t.Unix()) }

// thin works in place.
func thin(points []Point, now time.Time) []Point {
	oldest, fine := seconds(now.Add(-keptFor)), seconds(now.Add(-fineFor))
	kept := points[:0]
	for _, p := range points {
		if p.At < fine {
			p.At -= p.At % uint32(coarse.Seconds())
		}
		switch last := len(kept) - 1; {
		case p.At < oldest:
		case last >= 0 && kept[last].At == p.At:
			kept[last].Records = max(kept[last].Records, p.Records)
		default:
			kept = append(kept, p)
		}
	}
	return kept
}

// Merge joins what two brokers remember of a series: each fills the other's gaps.
func Merge(a, b []Point, now time.Time) []Point {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(p, q Point) int { return int(p.At) - int(q.At) })
	return thin(all, now)
}

// Encode returns the content of the file.
func (h History) Encode() ([]byte, error) {
	b := bytes.NewBufferString(magic)
	err := gob.NewEncoder(b).Encode(h)
	return b.Bytes(), err
}

// Decode reads what Encode has made.
func Decode(file []byte) (History, error) {
	rest, ok := bytes.CutPrefix(file, []byte(magic))
	if !ok {
		return nil, errors.New("lag history: not of version 1")
	}
	h := History{}
	if err := gob.NewDecoder(bytes.NewReader(rest)).Decode(&h); err != nil {
		return nil, fmt.Errorf("lag history: %w", err)
	}
	maps.DeleteFunc(h, func(_ Key, points []Point) bool { return len(points) == 0 })
	return h, nil
}
