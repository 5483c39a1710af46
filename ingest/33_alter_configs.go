package ingest

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire"
)

// AlterConfigs v0-2.
//
// The old way: what a request lists replaces all that was set. Topics, brokers,
// groups and client metrics; log levels can be altered incrementally only.
func alterConfigsAPI(s *configHandler) wire.API {
	return wire.Handle(wire.API{Key: 33, Name: "AlterConfigs", Max: 2, EntryBytes: 1024}, kmsg.NewPtrAlterConfigsRequest, s.handleAlterConfigs)
}

func (s *configHandler) handleAlterConfigs(r *wire.Request, req *kmsg.AlterConfigsRequest) {
	a := alteration{replace: true, validateOnly: req.ValidateOnly}
	for _, old := range req.Resources {
		res := alterResource{ResourceType: old.ResourceType, ResourceName: old.ResourceName}
		for _, c := range old.Configs {
			res.Configs = append(res.Configs, alterOp{Name: c.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: c.Value})
		}
		a.resources = append(a.resources, res)
	}
	s.alterConfigs(r, &a, func(answers []alterAnswer) {
		resp := kmsg.NewPtrAlterConfigsResponse()
		for _, answer := range answers {
			resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource(answer))
		}
		r.Finish(resp)
	})
}
