package kafkaerr

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/tiering/object"
)

// UNKNOWN_SERVER_ERROR would end a consumer, although the store may be back in a moment.
func TestClientsRetryEveryFailureOfAGet(t *testing.T) {
	for _, kind := range []error{
		object.ErrNotFound, object.ErrRange, object.ErrCorrupt, object.ErrDenied, object.ErrNoBucket, object.ErrRefused, object.ErrUnavailable,
	} {
		if got := Code(object.NewError("get", "key", kind, nil)); got != kerr.KafkaStorageError.Code {
			t.Errorf("%v: expected KAFKA_STORAGE_ERROR, found %v", kind, kerr.ErrorForCode(got))
		}
	}
}
