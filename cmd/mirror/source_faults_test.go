package mirror

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAFailedReadInTheSourceIsTriedAgain(t *testing.T) {
	response := kmsg.NewFetchResponseTopicPartition()
	response.ErrorCode = kerr.UnknownServerError.Code

	if err := new(read).take(&response); err == nil || lasts(err) {
		t.Errorf("expected a failure that may pass, found %v", err)
	}
}

// The advice for an old format is to delete those records.
func TestZerosAreNotTakenForAnOldFormat(t *testing.T) {
	response := kmsg.NewFetchResponseTopicPartition()
	response.RecordBatches = make([]byte, 100)

	if err := new(read).take(&response); !errors.Is(err, errZeroed) {
		t.Errorf("expected damage, found %v", err)
	}
}

func TestTheTopicOfKafkasTieredStorageIsNotMirrored(t *testing.T) {
	var all choice
	must(t, all.Topics.Set(".*"))

	if all.chosen(kadm.TopicDetail{Topic: "__remote_log_metadata"}) || !all.chosen(kadm.TopicDetail{Topic: "__mine"}) {
		t.Error("expected only the brokers' own topic to be left out")
	}
}
