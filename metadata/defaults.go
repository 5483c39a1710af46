package metadata

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"thermocline/metadata/settings"
)

// A topic may inherit its retention from the brokers' files, which a restore does not bring back. Say the first site's
// files keep records for ever, and the second site's lack that line. It would delete all but the last week at its start.
// So checkpoints record such defaults, and a restored cluster begins with those that its own files would undercut.

// keyDefaults is a row that only checkpoints have: settings.Values.KeepingDefaults of their writer, as a JSON object.
const keyDefaults = "defaults"

// WithDefaults returns a checkpoint's rows with that one.
func WithDefaults(rows []Row, v *settings.Values) []Row {
	return withRow(rows, Row{Key: keyDefaults, Value: encodeJSON(v.KeepingDefaults())})
}

// withRow returns sorted rows with one more, or with a new value for one.
func withRow(rows []Row, row Row) []Row {
	at, found := slices.BinarySearchFunc(rows, row, func(a, b Row) int { return strings.Compare(a.Key, b.Key) })
	if !found {
		return slices.Insert(slices.Clip(rows), at, row)
	}

	rows = slices.Clone(rows)
	rows[at] = row
	return rows
}

// CutDefaults returns that row's text. A restore's own checkpoint has it in the cluster's row. It is empty for brokers before 0.4.0.
func CutDefaults(rows []Row) (string, error) {
	if at := slices.IndexFunc(rows, func(r Row) bool { return r.Key == keyDefaults }); at >= 0 {
		return string(rows[at].Value), nil
	}

	info, err := CutCluster(rows)
	return info.Restored.Defaults, err
}

// KeepDefaults sets the defaults of a checkpoint for all brokers, as far as a broker's file would undercut them.
// It returns the rows with these settings, and the settings.
func KeepDefaults(rows []Row, file map[string]string) (_ []Row, kept map[string]string, _ error) {
	text, err := CutDefaults(rows)
	if text == "" {
		return rows, nil, err
	}

	var former map[string]string
	if err := json.Unmarshal([]byte(text), &former); err != nil {
		return nil, nil, fmt.Errorf("the defaults of a checkpoint: expected a JSON object, found %.40q: %w", text, ErrCorrupt)
	}

	all, key := &DynamicConfig{Kind: BrokerConfig}, configKey(BrokerConfig, "")
	if at := slices.IndexFunc(rows, func(r Row) bool { return r.Key == key }); at >= 0 {
		if all, err = decodeConfig(rows[at]); err != nil {
			return nil, nil, err
		}
	}

	kept = settings.NewValues(nil, all.Config, file).Undercut(former)
	if len(kept) == 0 {
		return rows, nil, nil
	}

	config := map[string]string{}
	maps.Copy(config, all.Config)
	maps.Copy(config, kept)
	all.Config = config
	return withRow(rows, Row{Key: key, Value: encodeConfig(all)}), kept, nil
}
