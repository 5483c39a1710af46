package txn

import "github.com/twmb/franz-go/pkg/kmsg"

// Bugs break a rule each, so that tests can show that they would notice.
type Bugs struct {
	ReplyBeforeWritten bool // answers do not wait for writes
	EndBeforeWritten   bool // participants are told before the decision is written
	NoFencing          bool // requests of former producers count
	EndTheNext         bool // an EndTxn that comes again ends the next transaction
	ForgetAdditions    bool // a new leader does not know who joined later
}

// Planted is a Coordinator with bugs, for tests and the simulator. They work between the
// coordinator's inputs, so nobody who reads the coordinator has to think of them.
type Planted struct {
	*Coordinator
	bugs          Bugs
	made, written uint64
	early         map[string]uint64 // the transaction of each id whose end was told too early
}

// Plant is New with bugs.
func Plant(o Options, epoch int32, bugs Bugs) *Planted {
	return &Planted{Coordinator: New(o, epoch), bugs: bugs, early: map[string]uint64{}}
}

// Load implements Coordinator's.
func (p *Planted) Load(key string, value []byte) error {
	if k, _ := parseKey(key); p.bugs.ForgetAdditions && k.kind == kindAddition {
		value = additionValue(p.accounts.byID[k.id].number, &participants{})
	}
	return p.Coordinator.Load(key, value)
}

// Handle implements Coordinator's. It puts requests of former producers in the present one's name.
func (p *Planted) Handle(now int64, call Call) {
	switch r := call.Request.(type) {
	case nil:
		if a := p.accounts.byID[call.Join.TransactionalID]; p.bugs.NoFencing && a != nil {
			call.Join = new(*call.Join)
			call.Join.Epoch = a.producer.epoch
		}
	case *kmsg.InitProducerIDRequest:
		if p.bugs.NoFencing {
			r = new(*r)
			r.ProducerID, r.ProducerEpoch, call.Request = nobody.id, nobody.epoch, r
		}
	case *kmsg.EndTxnRequest:
		a, by := p.accounts.byID[r.TransactionalID], producer{r.ProducerID, r.ProducerEpoch}
		if p.bugs.EndTheNext && a != nil && a.state == ongoing && by == a.former && r.Version >= 5 {
			r = new(*r)
			r.ProducerID, r.ProducerEpoch, call.Request = a.producer.id, a.producer.epoch, r
		}
	}
	p.Coordinator.Handle(now, call)
}

// Writes implements Coordinator's.
func (p *Planted) Writes() []Write {
	writes := p.Coordinator.Writes()
	p.made += uint64(len(writes))
	if p.bugs.ReplyBeforeWritten {
		p.Coordinator.Written(p.made)
	}
	return writes
}

// Written implements Coordinator's.
func (p *Planted) Written(number uint64) {
	p.written = number
	p.Coordinator.Written(number)
}

// Ends implements Coordinator's.
func (p *Planted) Ends() []End {
	if p.bugs.ReplyBeforeWritten && p.written < p.made {
		return nil // only the answers are early
	}
	ends := p.Coordinator.Ends()
	if p.bugs.EndBeforeWritten {
		ends = nil
		for _, a := range p.accounts.pick(func(a *account) bool { return a.state.ending() && p.early[a.id] != a.number }) {
			p.early[a.id] = a.number
			ends = append(ends, p.tell(a))
		}
	}
	return ends
}
