package schemalog

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object/memory"
)

func TestARunningBrokerPutsALostLastEntryBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New(memory.Options{})
		running, _ := start(t, store, filepath.Join(t.TempDir(), "log"))
		registerAll(t, running, 1, 2)

		remove(t, store, names.entryKey(2))
		<-time.After(checkEvery + 2*pollEvery)

		withoutACopy, _ := start(t, store, "")
		expect(t, withoutACopy, 2, text(2))
	})
}
