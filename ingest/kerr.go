package ingest

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/kafkaerr"
)

// Short names for what nearly every handler calls.

func code(err error) int16                    { return kafkaerr.Code(err) }
func message(err error) *string               { return kafkaerr.Message(err) }
func refuse(k *kerr.Error, text string) error { return kafkaerr.New(k, text) }
