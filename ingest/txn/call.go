package txn

import "github.com/twmb/franz-go/pkg/kmsg"

// ReadsOnly tells whether a deposed leader could answer the call wrongly: what is said
// follows from the records alone. A Join is none of them: where an old leader's answer
// could do harm, it waits for a write.
func (c Call) ReadsOnly() bool {
	switch c.Request.(type) {
	case *kmsg.DescribeTransactionsRequest, *kmsg.ListTransactionsRequest:
		return true
	}
	return false
}

// Abandoned tells whether nobody waits for the answer any more.
func (c Call) Abandoned() bool {
	select {
	case <-c.Done:
		return true
	default:
		return false
	}
}
