package ports

import (
	"fmt"
	"slices"
)

// Listeners are named ports on loopback that each broker of a cluster has beside its first.
type Listeners struct {
	names          []string
	brokers, first int
}

// TakeListeners takes a port for each name and broker.
func TakeListeners(names []string, brokers int) (l Listeners, err error) {
	if len(names) > 0 {
		l.names, l.brokers = names, brokers
		l.first, err = Take(len(names) * brokers)
	}
	return l, err
}

// BootstrapOf lists the brokers' addresses on one of them.
func (l Listeners) BootstrapOf(name string) (addrs []string) {
	for i := range l.brokers {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", l.first+slices.Index(l.names, name)*l.brokers+i))
	}
	return addrs
}

// Further is what they add to the setting listeners of a broker, counted from 0.
func (l Listeners) Further(broker int) (list string) {
	for _, name := range l.names {
		list += "," + name + "://" + l.BootstrapOf(name)[broker]
	}
	return list
}
