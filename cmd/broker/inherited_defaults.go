package broker

import (
	"context"
	"time"

	"thermocline/cmd/datadir"
	"thermocline/metadata"
)

// defaultsKeptFor is how long after a restore a new broker is held against the former ones' defaults.
// By then the files are what the operator wants, and a replaced disk must not bring an old retention back.
const defaultsKeptFor = 30 * 24 * time.Hour

// keepDefaults comes before a broker first serves a restored cluster. Each checks its own file, since one of three may lack a line.
func keepDefaults(ctx context.Context, b *Broker, restored metadata.Restoration) error {
	if datadir.TookPart(b.cfg.DataDir) || time.Since(restored.At) > defaultsKeptFor {
		return nil
	}

	return metadata.Retry(ctx, b.log, func(ctx context.Context) error {
		kept, err := metadata.KeepDefaults(ctx, b.store, restored, b.id, b.cfg.Values())
		if len(kept) > 0 {
			b.log.Warn("this broker's settings would remove records that the former brokers kept, so their defaults stay in force: `thermocline cluster config` changes them", "settings", kept)
		}
		return err
	})
}
