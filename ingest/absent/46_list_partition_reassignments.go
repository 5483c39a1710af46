package absent

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// ListPartitionReassignments v0. There never are any: shards are moved, not
// partitions.
func listPartitionReassignmentsAPI() wire.API {
	return wire.Handle(wire.API{Key: 46, Name: "ListPartitionReassignments"}, kmsg.NewPtrListPartitionReassignmentsRequest, handleListPartitionReassignments)
}

func handleListPartitionReassignments(r *wire.Request, _ *kmsg.ListPartitionReassignmentsRequest) {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	if k := r.Denied(acl.Describe, acl.Cluster); k != nil {
		resp.ErrorCode, resp.ErrorMessage = k.Code, &k.Description
	}
	r.Finish(resp)
}
