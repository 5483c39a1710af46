// Package console is what people see of a cluster, in a browser and with
// `thermocline status`. From the inside out:
//
//   - lag remembers for a day how far groups were behind.
//   - survey is each broker's station: it measures its broker, asks the other stations,
//     and judges the cluster's health.
//   - api is /api/v1. What Kafka's protocol can do, it does as a Kafka client that is
//     logged in as the caller; the rest it has from the survey.
//   - web is the page, which knows nothing but the API.
//
// This package has the commands that speak to the API.
package console
