package broker

import (
	"context"
	"errors"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/remote"
	"thermocline/tiering/object/storeurl"
)

const (
	// processWithin is the time that the SDK gives a credential_process.
	processWithin = time.Minute
	// markerWithin ends before the 15 s that commands of 0.3.0 wait for a response.
	markerWithin = 9 * time.Second
)

// reopenStore opens the broker's bucket as a start would, and reads its marker. It takes a client
// of its own, so that the broker keeps its keys if the new ones are of no use.
func reopenStore(ctx context.Context, inUse object.Store) error {
	opened, fromConfig := object.As[checked](inUse)
	if _, hasKeys := object.As[*remote.Store](inUse); !fromConfig || !hasKeys {
		return nil
	}

	url := opened.of.config.Store()
	if follower := marker.FollowerOf(inUse); follower != nil && follower.Position().Arrived {
		url = opened.of.config.NextStore()
	}

	store, err := storeurl.Open(ctx, url, object.Options{})
	if err != nil {
		return err
	}

	remote.LoadKeys(ctx, store, processWithin)

	ctx, cancel := context.WithTimeout(ctx, markerWithin)
	defer cancel()

	_, err = store.GetRange(ctx, format.MarkerKey, 0, make([]byte, 1))
	if errors.Is(err, object.ErrNotFound) { // The store has accepted the keys all the same.
		err = nil
	}
	return errors.Join(err, object.Close(store))
}
