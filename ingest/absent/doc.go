// Package absent answers the API keys of what is not built, as Kafka does where it is
// switched off: clients' metrics. One file per API key, as in package ingest, where a
// key's file goes once there is something behind it.
package absent

import "thermocline/ingest/wire"

// APIs lists them.
func APIs() []wire.API { return []wire.API{getTelemetrySubscriptionsAPI(), pushTelemetryAPI()} }
