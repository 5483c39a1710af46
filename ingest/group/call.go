package group

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Fail answers a call that no Coordinator takes.
func (c Call) Fail(err *kerr.Error) { c.Reply(ErrorResponse(c.Request, err)) }

// ReadsOnly tells whether a deposed leader could answer the call wrongly: what is
// said follows from the records, and no write of it would fail. DeleteGroups is one:
// for a group that is not there it writes nothing.
func (c Call) ReadsOnly() bool {
	switch c.Request.(type) {
	case *kmsg.OffsetFetchRequest, *kmsg.DescribeGroupsRequest, *kmsg.ListGroupsRequest,
		*kmsg.ConsumerGroupDescribeRequest, *kmsg.DeleteGroupsRequest, *kmsg.ShareGroupDescribeRequest,
		*kmsg.AlterShareGroupOffsetsRequest, *kmsg.DeleteShareGroupOffsetsRequest, *kmsg.StreamsGroupDescribeRequest,
		*IsAddedPartition:
		return true
	}
	return false
}

// Abandoned tells whether a read would be answered to nobody. What is to be deleted
// is, whoever listens.
func (c Call) Abandoned() bool {
	if _, deletes := c.Request.(*kmsg.DeleteGroupsRequest); deletes {
		return false
	}
	select {
	case <-c.Done:
		return true
	default:
		return false
	}
}
