package metadata

import (
	"context"
	"errors"
	"fmt"
)

// checkAddresses answers ErrExists if b names an address at which another broker or reader is
// alive, as a copied file has it: b would be given partitions that nobody can reach. An address
// that b was registered with before stays its own, so a copy never locks the original out.
func checkAddresses(ctx context.Context, s Store, b *Broker) error {
	all, err := listRegistered(ctx, s)
	if err != nil {
		return err
	}
	before := &Broker{}
	for _, known := range all {
		if known.ID == b.ID {
			before = known
		}
	}
	for _, other := range all {
		var setting string
		switch {
		case b.sameKafkaAddr(other) && !b.sameKafkaAddr(before):
			setting = fmt.Sprintf("advertised.listeners: %s:%d", b.KafkaHost, b.KafkaPort)
		case b.PeerAddr != "" && b.PeerAddr == other.PeerAddr && b.PeerAddr != before.PeerAddr:
			setting = "peer.advertised: " + b.PeerAddr
		default:
			continue
		}
		if !other.Reader { // whose row goes with its lease
			if _, err := s.Get(ctx, liveKey(other.ID)); errors.Is(err, ErrNotFound) {
				continue
			} else if err != nil {
				return err
			}
		}
		return fmt.Errorf("%s is where broker %d runs: write this one's own address: %w", setting, other.ID, ErrExists)
	}
	return nil
}

func (b *Broker) sameKafkaAddr(other *Broker) bool {
	return b.KafkaHost != "" && b.KafkaHost == other.KafkaHost && b.KafkaPort == other.KafkaPort
}

// listRegistered reads all brokers and readers, but for rows that this binary cannot read.
func listRegistered(ctx context.Context, s Store) (all []*Broker, _ error) {
	for _, prefix := range []string{prefixBrokers, prefixReaders} {
		listing, err := s.List(ctx, prefix)
		if err != nil {
			return nil, err
		}
		for _, row := range listing.Rows {
			if b, err := decodeBroker(row); err == nil {
				all = append(all, b)
			}
		}
	}
	return all, nil
}
