package ingest

import (
	"maps"
	"sync"

	"thermocline/metadata/settings"
)

// maxWarned bounds the names that are warned of, since clients can make any up.
const maxWarned = 1000

// warned are the names of the settings that the log has called ignored.
type warned struct {
	mu    sync.Mutex
	names map[string]bool
}

// first tells whether a name has not been warned of, and notes that it is.
func (w *warned) first(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.names[name] || len(w.names) >= maxWarned {
		return false
	}

	if w.names == nil {
		w.names = map[string]bool{}
	}
	w.names[name] = true
	return true
}

// kafkasOf returns those settings of a broker's file that Kafka has too.
func kafkasOf(file map[string]string) map[string]string {
	file = maps.Clone(file)
	maps.DeleteFunc(file, func(name, _ string) bool {
		_, kafkas := settings.OfBrokers.Lookup(name)
		return !kafkas
	})
	return file
}

// warnOfIgnored logs which of the values that were just set have no effect. Kafka's responses
// have no place for a warning. Each setting is named once, however many topics get it.
func (s *brokerSettings) warnOfIgnored(table settings.Table, resource string, set map[string]string) {
	const shown = 200
	for _, one := range table.Ignored(set) {
		if name := one.Name[:min(len(one.Name), shown)]; s.warned.first(name) {
			s.cfg.Logger.Warn("a setting is stored, but does not act as in Kafka", "setting", name, "of", resource, "reason", one.Why)
		}
	}
}
