package coordinator

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/journal"
	"thermocline/ingest/txn"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// Transactions runs the coordinators of transactions.
type Transactions struct {
	*Runtime[txn.Call]
	known TransactionsKnow
}

// TransactionsKnow is what coordinators of transactions know of the cluster.
type TransactionsKnow struct {
	// Settings returns the limits as they are now, and SettingsVersion rises with each
	// change of them. It is asked often.
	Settings        func() txn.Options
	SettingsVersion func() int64
	// Tell tells all participants that a transaction has ended, again and again until
	// each has said yes or ctx ends. told hears who has, a part of them at a time, from
	// any goroutine. Tell does not block.
	Tell func(ctx context.Context, e txn.End, told func([]txn.Partition, []string))
}

// NewTransactions returns a runtime for transactions, without slots: Place and Add bring
// them. Of the options it uses the clock and the logger.
func NewTransactions(known TransactionsKnow, o Options[txn.Call]) *Transactions {
	t := &Transactions{known: known}
	o.New, o.First = t.machine, journal.FirstTransactions
	o.Damaged = "a transactional id cannot be loaded and is out of service"
	t.Runtime = New(o)
	return t
}

// transactionMachine is a txn.Coordinator that has participants told of what it decides.
type transactionMachine struct {
	*txn.Coordinator
	of       *Transactions
	settings int64
	wake     func()
	ctx      context.Context // ends when the coordinator is unloaded
	cancel   context.CancelFunc

	mu   sync.Mutex
	told []told
}

// told is who has been told that a transaction has ended.
type told struct {
	id         string
	number     uint64
	partitions []txn.Partition
	groups     []string
}

func (t *Transactions) machine(term uint64, wake func()) Machine[txn.Call] {
	m := &transactionMachine{of: t, settings: t.known.SettingsVersion(), wake: wake}
	m.Coordinator = txn.New(t.known.Settings(), int32(min(term, math.MaxInt32)))
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

// Writes implements Machine. What is decided and written has everybody told.
func (m *transactionMachine) Writes() []journal.Write {
	for _, e := range m.Ends() {
		m.of.known.Tell(m.ctx, e, func(partitions []txn.Partition, groups []string) {
			m.mu.Lock()
			m.told = append(m.told, told{e.TransactionalID, e.Number, partitions, groups})
			m.mu.Unlock()
			m.wake()
		})
	}
	return m.Coordinator.Writes()
}

// Unload implements Machine. The next coordinator tells the rest.
func (m *transactionMachine) Unload(err *kerr.Error) {
	m.cancel()
	m.Coordinator.Unload(err)
}

// Refresh implements Machine.
func (m *transactionMachine) Refresh(now int64) {
	if version := m.of.known.SettingsVersion(); version != m.settings {
		m.settings = version
		m.Configure(m.of.known.Settings())
	}
	m.mu.Lock()
	news := m.told
	m.told = nil
	m.mu.Unlock()
	for _, t := range news {
		m.Told(now, t.id, t.number, t.partitions, t.groups)
	}
}

// TransactionsOf makes a runtime with the settings that are in force on this broker.
func TransactionsOf(view *metadata.View, brokers *settings.InForce, tell func(context.Context, txn.End, func([]txn.Partition, []string)), log *slog.Logger) *Transactions {
	return NewTransactions(TransactionsKnow{
		Settings:        func() txn.Options { return txn.OptionsOf(brokers.Values()) },
		SettingsVersion: view.ConfigVersion,
		Tell:            tell,
	}, Options[txn.Call]{Logger: log})
}

// Follow tells the coordinators where slots are, until ctx ends.
func (t *Transactions) Follow(ctx context.Context, view *metadata.View) {
	var placed []metadata.ShardID
	for view.WaitFor(ctx, func() bool { return !slices.Equal(view.CoordinatorSlots(), placed) }) == nil {
		placed = view.CoordinatorSlots()
		t.Place(placed)
	}
}
