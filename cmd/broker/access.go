package broker

import (
	"fmt"
	"path/filepath"

	"thermocline/ingest/access"
	"thermocline/ingest/audit"
)

// openAccess puts the cluster's ACLs and quotas in force, and finds the audit log.
func openAccess(b *Broker) (*access.Control, error) {
	values := b.settings.Values()
	path := values.String("audit.log.file")
	log := audit.New(path, b.log)
	if path != "" {
		if err := log.Check(); err != nil {
			return nil, fmt.Errorf("audit.log.file: %w", err)
		}
	} else if b.dir != nil {
		log = audit.New(filepath.Join(b.cfg.DataDir, "audit.log"), b.log)
	}
	return access.New(access.Options{Store: b.store, View: b.view, Settings: values, Audit: log, Logger: b.log}), nil
}
