package metadata

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"thermocline/metadata/settings"
)

// A topic may inherit its retention from the brokers' files, which a restore does not bring back. Say the first site's
// files keep records for ever, and the second site's lack that line. It would delete all but the last week at its start.
// So checkpoints record such defaults, and a restored cluster keeps those that its own files would undercut.

// keyDefaults is a row that only checkpoints have: settings.Values.KeepingDefaults of their writer, as a JSON object.
const keyDefaults = "defaults"

// WithDefaults returns a checkpoint's rows with that one.
func WithDefaults(rows []Row, v *settings.Values) []Row {
	return withRow(rows, Row{Key: keyDefaults, Value: encodeJSON(v.KeepingDefaults())})
}

// withRow returns sorted rows with one more.
func withRow(rows []Row, row Row) []Row {
	at, _ := slices.BinarySearchFunc(rows, row, func(a, b Row) int { return strings.Compare(a.Key, b.Key) })
	return slices.Insert(slices.Clip(rows), at, row)
}

// CutDefaults returns that row's text. A restore's own checkpoint has it in the cluster's row. It is empty for brokers before 0.4.0.
func CutDefaults(rows []Row) (string, error) {
	if at := slices.IndexFunc(rows, func(r Row) bool { return r.Key == keyDefaults }); at >= 0 {
		return string(rows[at].Value), nil
	}

	info, err := CutCluster(rows)
	return info.Restored.Defaults, err
}

// CutKeepingDefaults is CutDefaults, decoded.
func CutKeepingDefaults(rows []Row) (map[string]string, error) {
	text, err := CutDefaults(rows)
	if err != nil {
		return nil, err
	}
	return decodeDefaults(text)
}

// UndercutDefaults returns those of a checkpoint's defaults that KeepDefaults would set because of a broker's file.
func UndercutDefaults(rows []Row, file map[string]string) (map[string]string, error) {
	former, err := CutKeepingDefaults(rows)
	if err != nil {
		return nil, err
	}

	all, err := CutClusterConfig(rows)
	if err != nil {
		return nil, err
	}
	return undercutByFile(former, all, file), nil
}

// CutClusterConfig returns what a checkpoint has set for all brokers.
func CutClusterConfig(rows []Row) (map[string]string, error) {
	at := slices.IndexFunc(rows, func(r Row) bool { return r.Key == configKey(BrokerConfig, "") })
	if at < 0 {
		return nil, nil
	}

	all, err := decodeConfig(rows[at])
	if err != nil {
		return nil, err
	}
	return all.Config, nil
}

func decodeDefaults(text string) (former map[string]string, _ error) {
	if text != "" && json.Unmarshal([]byte(text), &former) != nil {
		return nil, fmt.Errorf("the defaults of a checkpoint: expected a JSON object, found %.40q: %w", text, ErrCorrupt)
	}
	return former, nil
}

// undercutByFile leaves out what is set for all brokers: that outranks the file, and somebody has meant it.
func undercutByFile(former, all, file map[string]string) map[string]string {
	undercut := settings.NewValues(nil, nil, file).Undercut(former)
	for name := range all {
		delete(undercut, name)
	}
	return undercut
}

// KeepDefaults keeps a broker that joins a restored cluster from removing records that the former brokers kept.
// What its file would undercut is set for all brokers. What an earlier broker of its id has left, and would undercut too, is deleted.
// It returns the former defaults that this has concerned.
//
// It does nothing once the cluster has shards. It may have served with other defaults since, whose records the former ones would remove.
func KeepDefaults(ctx context.Context, s Store, restored Restoration, id BrokerID, file map[string]string) (map[string]string, error) {
	former, err := decodeDefaults(restored.Defaults)
	if err != nil || len(former) == 0 {
		return nil, err
	}

	shards, err := s.List(ctx, prefixShards)
	if err != nil || len(shards.Rows) > 0 {
		return nil, err
	}

	kept := map[string]string{}
	err = changeBrokerConfig(ctx, s, "", func(all map[string]string) {
		undercut := undercutByFile(former, all, file)
		maps.Copy(all, undercut)
		maps.Copy(kept, undercut)
	})
	if err != nil {
		return nil, err
	}

	err = changeBrokerConfig(ctx, s, strconv.Itoa(int(id)), func(own map[string]string) {
		for name, value := range settings.NewValues(own, nil, nil).Undercut(former) {
			if _, isOwn := own[name]; isOwn {
				delete(own, name)
				kept[name] = value
			}
		}
	})
	return kept, err
}

// DefaultsNotKept returns the former defaults that a broker's file undercuts, and that are not set for all brokers.
func DefaultsNotKept(restored Restoration, all, file map[string]string) map[string]string {
	former, _ := decodeDefaults(restored.Defaults) // KeepDefaults reports that.
	return undercutByFile(former, all, file)
}

// KeptDefaultsThatUndercut returns the former defaults that are set for all brokers, and remove records which a broker's file would keep.
func KeptDefaultsThatUndercut(restored Restoration, all, file map[string]string) map[string]string {
	former, _ := decodeDefaults(restored.Defaults) // KeepDefaults reports that.
	wanted := settings.NewValues(nil, nil, file).KeepingDefaults()

	kept := map[string]string{}
	for name := range settings.NewValues(nil, all, file).Undercut(wanted) {
		if value, isSet := all[name]; isSet && value == former[name] {
			kept[name] = value
		}
	}
	return kept
}

// changeBrokerConfig has change edit a broker's config, or with an empty name that of all. Other brokers may do so meanwhile.
func changeBrokerConfig(ctx context.Context, s Store, name string, change func(map[string]string)) error {
	for range updateAttempts {
		c, err := GetConfig(ctx, s, BrokerConfig, name)
		if err != nil {
			return err
		}

		changed := map[string]string{}
		maps.Copy(changed, c.Config)
		if change(changed); maps.Equal(changed, c.Config) {
			return nil
		}

		c.Config = changed
		if _, err := AlterConfig(ctx, s, c); !errors.Is(err, ErrFenced) {
			return err
		}
	}
	return fmt.Errorf("config of broker %q: it has changed %d times meanwhile: %w", name, updateAttempts, ErrFenced)
}
