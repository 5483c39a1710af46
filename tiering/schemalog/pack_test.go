package schemalog

import (
	"testing"
	"testing/synctest"

	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

func TestEntriesStandInForAPackThatTheStoreCallsCorrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := faulty.New(memory.New(memory.Options{}), 1)
		first, stop := start(t, store, "")
		registerAll(t, first, 1, packEntries+1)
		stop()

		store.SetHook(func(op faulty.Op) error {
			if op.Key == names.packKey(packEntries) {
				return object.NewError("get", op.Key, object.ErrCorrupt, nil)
			}
			return nil
		})

		second, _ := start(t, store, "")
		expect(t, second, 1, text(1))
		expect(t, second, packEntries+1, text(packEntries+1))
	})
}

func TestAnEntryThatTheStoreCallsCorruptCostsOnlyItsSchema(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := faulty.New(memory.New(memory.Options{}), 1)
		first, stop := start(t, store, "")
		registerAll(t, first, 1, 3)
		stop()

		store.SetHook(func(op faulty.Op) error {
			if op.Key == names.entryKey(2) {
				return object.NewError("get", op.Key, object.ErrCorrupt, nil)
			}
			return nil
		})

		second, _ := start(t, store, "")
		expect(t, second, 1, text(1))
		expect(t, second, 2, "40403")
		expect(t, second, 3, text(3))
	})
}
