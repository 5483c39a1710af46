package wal

import (
	"slices"

	"thermocline/wal/vfs"
)

// Report is what a start would find in a log.
type Report struct {
	Shards map[ShardID]*RecoveredShard
	// Damaged are the entries that need another replica's copy.
	Damaged []Damage
	// Headers counts damaged headers, which a start puts right by itself.
	Headers int
}

// Verify reads the log in dir as Open does, with its errors, but takes no lock and changes
// nothing. Beside a running broker files may seem to be missing.
//
// What that broker writes meanwhile can look damaged. So damage counts only if a second read finds it in the same place.
func Verify(fs vfs.FS, dir string) (Report, error) {
	report, suspect, err := verifyOnce(fs, dir)
	if err != nil || len(suspect) == 0 {
		return report, err
	}

	report, again, err := verifyOnce(fs, dir)
	report.Damaged = slices.DeleteFunc(report.Damaged, func(d Damage) bool { return !suspect[flaw{file: d.File, offset: d.Offset}] })
	for found := range again {
		if found.header && suspect[found] {
			report.Headers++
		}
	}
	return report, err
}

// flaw is the place of a damaged entry or header.
type flaw struct {
	file   string
	offset int64
	header bool
}

// verifyOnce leaves Report.Headers to its caller.
func verifyOnce(fs vfs.FS, dir string) (Report, map[flaw]bool, error) {
	o, err := Options{}.withDefaults()
	if err != nil {
		return Report{}, nil, err
	}
	r, err := readLog(fs, dir, o)
	if err != nil {
		return Report{}, nil, err
	}

	report := Report{Shards: r.recovered, Damaged: r.Damaged()}
	flaws := map[flaw]bool{}
	for _, d := range report.Damaged {
		flaws[flaw{file: d.File, offset: d.Offset}] = true
	}
	for _, s := range r.scanners {
		for offset := range s.righted {
			flaws[flaw{file: s.name, offset: offset, header: true}] = true
		}
	}
	return report, flaws, r.closeFiles()
}
