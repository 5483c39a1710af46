package mirror

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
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

// Kafka sends its files unchecked. The target would refuse such a batch, and be taken for the one that is damaged.
func TestAFlippedByteIsNamedWhereItIsRead(t *testing.T) {
	response := kmsg.NewFetchResponseTopicPartition()
	response.RecordBatches = slices.Concat(batch.Gap(0, 5, 0), batch.Gap(5, 9, 0))
	response.RecordBatches[len(response.RecordBatches)-8] ^= 1

	// To go on with this one would put a gap in the place of the damaged batch.
	response.RecordBatches = append(response.RecordBatches, batch.Gap(9, 12, 0)...)

	before := new(read)
	if err := before.take(&response); err != nil || len(before.batches) != 1 {
		t.Errorf("expected only the batch before the damage, found %d batches and %v", len(before.batches), err)
	}

	at := &read{offset: 5}
	if err := at.take(&response); !errors.Is(err, errChecksum) || !strings.Contains(err.Error(), "offset 5") {
		t.Errorf("expected damage at offset 5, found %v", err)
	}
}

func TestABatchWhoseLastOffsetIsDamagedDoesNotPassForRead(t *testing.T) {
	const signOfLastOffsetDelta = 23
	response := kmsg.NewFetchResponseTopicPartition()
	response.RecordBatches = slices.Concat(batch.Gap(0, 5, 0), batch.Gap(5, 9, 0))
	response.RecordBatches[signOfLastOffsetDelta] ^= 0x80

	if err := new(read).take(&response); !errors.Is(err, errChecksum) {
		t.Errorf("expected damage, found %v", err)
	}
}

func TestAMalformedBatchIsNotSentAgainAndAgain(t *testing.T) {
	if err := ifMalformed(refused(kerr.CorruptMessage, "offset 5")); !lasts(err) || !strings.Contains(err.Error(), "--exclude") {
		t.Errorf("expected a lasting failure with a remedy, found %v", err)
	}
	if err := ifMalformed(kerr.NotLeaderForPartition); lasts(err) {
		t.Errorf("expected a failure that may pass, found %v", err)
	}
}

func TestTheTopicOfKafkasTieredStorageIsNotMirrored(t *testing.T) {
	var all choice
	must(t, all.Topics.Set(".*"))

	if all.chosen(kadm.TopicDetail{Topic: "__remote_log_metadata"}) || !all.chosen(kadm.TopicDetail{Topic: "__mine"}) {
		t.Error("expected only the brokers' own topic to be left out")
	}
}
