// Package absent answers the API keys of what is not built, as Kafka does where it is
// switched off: clients' metrics. One file per API
// key, as in package ingest, where a key's file goes once there is something behind it.
package absent

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/wire"
)

// APIs lists them.
func APIs() []wire.API {
	return []wire.API{
		getTelemetrySubscriptionsAPI(), pushTelemetryAPI(),
	}
}

// refusal is why something is refused; nil: it is not.
type refusal struct {
	kafka *kerr.Error
	text  string
}

func refuse(k *kerr.Error, text string) *refusal { return &refusal{k, text} }

func (r *refusal) code() int16 {
	if r == nil {
		return 0
	}
	return r.kafka.Code
}

func (r *refusal) message() *string {
	if r == nil {
		return nil
	}
	return &r.text
}
