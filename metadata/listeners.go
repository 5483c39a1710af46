package metadata

import "slices"

// Endpoint is where the clients of one listener find a broker (advertised.listeners).
type Endpoint struct {
	Listener string `json:"listener"`
	Host     string `json:"host"`
	Port     int32  `json:"port"`
}

// onlyListener is the name of the one listener of a broker whose row names none.
const onlyListener = "PLAINTEXT"

// On returns the broker with KafkaHost and KafkaPort of one of its listeners, the first if
// the name is empty; false if it has no such listener.
func (b Broker) On(listener string) (Broker, bool) {
	i := slices.IndexFunc(b.Listeners, func(e Endpoint) bool { return e.Listener == listener })
	if i < 0 {
		return b, listener == "" || len(b.Listeners) == 0 && listener == onlyListener
	}
	b.KafkaHost, b.KafkaPort = b.Listeners[i].Host, b.Listeners[i].Port
	return b, true
}
