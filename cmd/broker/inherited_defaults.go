package broker

import (
	"context"

	"thermocline/metadata"
)

// keepDefaults comes before a broker first serves a restored cluster. Each checks its own file, since one of three may lack a line.
func keepDefaults(ctx context.Context, b *Broker, restored metadata.Restoration) error {
	return metadata.Retry(ctx, b.log, func(ctx context.Context) error {
		kept, err := metadata.KeepDefaults(ctx, b.store, restored, b.id, b.cfg.Values())
		if len(kept) > 0 {
			b.log.Warn("this broker's settings would remove records that the former brokers kept, so their defaults stay in force: `thermocline cluster config` changes them", "settings", kept)
		}
		return err
	})
}

// warnOfKeptDefaults is for an operator who has raised a retention in the file since, and does not know what outranks it.
func warnOfKeptDefaults(b *Broker, restored metadata.Restoration) {
	all := b.view.Config(metadata.BrokerConfig, "").Config

	if kept := metadata.KeptDefaultsThatUndercut(restored, all, b.cfg.Values()); len(kept) > 0 {
		b.log.Warn("defaults of the former brokers outrank this broker's file, and remove records that it would keep: `thermocline cluster config` changes them", "settings", kept)
	}
}
