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

// warnOfDefaults is for a new broker that comes too late for keepDefaults, and for a file whose retention was raised in vain.
func warnOfDefaults(b *Broker, restored metadata.Restoration, isNew bool) {
	all := b.view.Config(metadata.BrokerConfig, "").Config

	if former := metadata.DefaultsNotKept(restored, all, b.cfg.Values()); isNew && len(former) > 0 {
		b.log.Warn("this broker's file removes records that the former brokers kept: unless the other brokers' files do too, stop it and mend the file", "former_settings", former)
	}
	if kept := metadata.KeptDefaultsThatUndercut(restored, all, b.cfg.Values()); len(kept) > 0 {
		b.log.Warn("defaults of the former brokers outrank this broker's file, and remove records that it would keep: `thermocline cluster config` changes them", "settings", kept)
	}
}
