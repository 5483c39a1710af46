package lease

import (
	"encoding/binary"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"thermocline/metadata"
	"thermocline/tiering/object"
)

const (
	fileName    = "leases.bin"
	fileVersion = 1
	checksumLen = 4
)

type fileRow struct {
	Shard metadata.ShardID
	Lease
}

// Load reads the leases of a data directory. A file that is missing or damaged has none.
func Load(dir string) Table {
	table := Table{}
	b, err := os.ReadFile(filepath.Join(dir, fileName))
	end := len(b) - checksumLen
	if err != nil || end < 1 || b[0] != fileVersion || object.CRC32C(b[:end]) != binary.LittleEndian.Uint32(b[end:]) {
		return table
	}

	for _, row := range decodeRows[fileRow](b[1:end]) {
		table[row.Shard] = row.Lease
	}
	return table
}

// Save writes the leases of a data directory, and waits for the disk if durable is set.
func (t Table) Save(dir string, durable bool) error {
	var rows []fileRow
	for _, id := range slices.Sorted(maps.Keys(t)) {
		rows = append(rows, fileRow{id, t[id]})
	}

	b := encodeRows(fileVersion, rows)
	b = binary.LittleEndian.AppendUint32(b, object.CRC32C(b))

	f, err := os.OpenFile(filepath.Join(dir, fileName), os.O_WRONLY|os.O_CREATE, 0o644) // in place, so that a full volume takes it
	if err != nil {
		return err
	}

	if _, err = f.Write(b); err == nil {
		err = f.Truncate(int64(len(b)))
	}
	if err == nil && durable {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func encodeRows[Row any](first byte, rows []Row) []byte {
	b, _ := binary.Append([]byte{first}, binary.LittleEndian, rows) // rows of fixed size cannot fail
	return b
}

// decodeRows ignores a last row that is incomplete.
func decodeRows[Row any](b []byte) []Row {
	rows := make([]Row, len(b)/binary.Size(*new(Row)))
	_, _ = binary.Decode(b, binary.LittleEndian, rows) // b is long enough
	return rows
}
