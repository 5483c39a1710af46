package access

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
)

// AlterClientQuotas v0-1 (KIP-546). An entity's changes are made as one, or not at all. To
// remove what is not set succeeds.
func alterClientQuotasAPI(c *Control) wire.API {
	return wire.Handle(wire.API{Key: 49, Name: "AlterClientQuotas", Max: 1}, kmsg.NewPtrAlterClientQuotasRequest, c.handleAlterClientQuotas)
}

func (c *Control) handleAlterClientQuotas(r *wire.Request, req *kmsg.AlterClientQuotasRequest) {
	whole := admit(r, acl.AlterConfigs, len(req.Entries))
	r.GoFor(storeWait, func(ctx context.Context) {
		resp := kmsg.NewPtrAlterClientQuotasResponse()
		for _, entry := range req.Entries {
			e, err := checkQuotas(entry)
			o := cmp.Or(whole, invalid(err))
			if o.ok() && !req.ValidateOnly {
				o = c.putQuotas(ctx, e, entry.Ops)
			}
			answer := kmsg.AlterClientQuotasResponseEntry{ErrorCode: o.code, ErrorMessage: o.text}
			for _, part := range entry.Entity {
				answer.Entity = append(answer.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: part.Type, Name: part.Name})
			}
			resp.Entries = append(resp.Entries, answer)
		}
		r.Finish(resp)
	})
}

// checkQuotas returns an entry's entity, or why its changes cannot be made.
func checkQuotas(entry kmsg.AlterClientQuotasRequestEntry) (e quota.Entity, err error) {
	for _, part := range entry.Entity {
		if err := e.Add(part.Type, quota.PartOf(part.Name)); err != nil {
			return e, err
		}
	}
	named := map[string]bool{}
	for _, op := range entry.Ops {
		if named[op.Key] {
			return e, fmt.Errorf("%.64q is named twice", op.Key)
		}
		named[op.Key] = true
		if k, unknown := e.Kind(op.Key); !op.Remove {
			if err := cmp.Or(unknown, k.Check(op.Value)); err != nil {
				return e, err
			}
		}
	}
	return e, e.Check()
}
