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
	named := map[quota.Kind]bool{}
	for _, op := range entry.Ops {
		k, err := e.Kind(op.Key)
		if err == nil && named[k] {
			err = fmt.Errorf("%v is named twice", k)
		}
		if named[k] = true; err == nil && !op.Remove {
			err = k.Check(op.Value)
		}
		if err != nil {
			return e, err
		}
	}
	return e, e.Check()
}
