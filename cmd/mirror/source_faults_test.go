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

// Kafka sends its files unchecked. The target would be taken for the one that is damaged, or get a gap in the batch's place.
func TestADamagedBatchFailsTheReadThatHasIt(t *testing.T) {
	for field, position := range map[string]int{"base offset": 0, "magic": 16, "last offset": 23, "sequence": 53} {
		damaged := batch.Gap(5, 9, 0)
		damaged[position] ^= 0x80

		response := kmsg.NewFetchResponseTopicPartition()
		response.RecordBatches = slices.Concat(batch.Gap(0, 5, 0), damaged, batch.Gap(9, 12, 0))
		if err := new(read).take(&response); !errors.Is(err, errDamaged) {
			t.Errorf("%s: expected damage, found %v", field, err)
		}
	}
}

func TestARaisedOffsetOfTheLastWholeBatchFailsTheRead(t *testing.T) {
	for base, want := range map[int64]error{5: nil, 37: errDamaged} {
		response := kmsg.NewFetchResponseTopicPartition()
		response.RecordBatches = slices.Concat(batch.Gap(0, 5, 0), batch.Gap(base, base+4, 0), batch.Gap(9, 12, 0)[:20])

		if err := new(read).take(&response); !errors.Is(err, want) {
			t.Errorf("at offset %d: expected %v, found %v", base, want, err)
		}
	}
}

// The whole batch ends with offset 4. Compaction may have removed those behind it.
func TestABatchMayBeCutOffAnywhere(t *testing.T) {
	for _, base := range []int64{4, 5, 9} {
		last := batch.Gap(base, base+3, 0)

		for size := range len(last) {
			var want error
			if base == 4 && size >= 8 { // Its base offset is there.
				want = errDamaged
			}

			response := kmsg.NewFetchResponseTopicPartition()
			response.RecordBatches = slices.Concat(batch.Gap(0, 5, 0), last[:size])
			if err := new(read).take(&response); !errors.Is(err, want) {
				t.Fatalf("%d bytes of a batch at offset %d: expected %v, found %v", size, base, want, err)
			}
		}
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
