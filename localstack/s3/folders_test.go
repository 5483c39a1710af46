package s3

import (
	"bytes"
	"fmt"
	"sync"
	"testing"

	"thermocline/tiering/object"
)

// Each deletion leaves the shared folders empty, unless another writer is just using them.
func TestUploadsAreTakenWhileOthersDelete(t *testing.T) {
	for _, kind := range []string{"whole", "in parts"} {
		t.Run(kind, func(t *testing.T) {
			store := open(t, "minio", object.Options{Attempts: 1})
			put := store.Put
			if kind == "in parts" {
				probe, _ := object.As[object.Probe](store)
				put = probe.PutInParts
			}

			body := []byte("x")
			options := object.PutOptions{CRC32C: object.CRC32C(body)}

			var writers sync.WaitGroup
			for writer := range 4 {
				writers.Go(func() {
					for i := range 200 {
						key := fmt.Sprintf("a/b/c/d/e/f/%d-%d/object", writer, i)
						if err := put(t.Context(), key, bytes.NewReader(body), options); err != nil {
							t.Error(err)
							return
						}

						failed, err := store.Delete(t.Context(), []string{key})
						if err != nil || len(failed) > 0 {
							t.Errorf("deleting %s: %v, %v", key, failed, err)
							return
						}
					}
				})
			}
			writers.Wait()
		})
	}
}
