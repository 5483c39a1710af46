package ingest

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
)

// DescribeCluster v0-2.
//
// v1 adds the endpoint type: 1 is brokers; controllers (2) have no endpoint of
// their own here. v2 can include fenced brokers: a broker without a live
// registration is not known at all.
func describeClusterAPI(s *topicHandler) wire.API {
	return wire.Handle(wire.API{Key: 60, Name: "DescribeCluster", Max: 2}, kmsg.NewPtrDescribeClusterRequest, s.handleDescribeCluster)
}

const (
	endpointBrokers     = 1
	endpointControllers = 2
)

func (s *topicHandler) handleDescribeCluster(r *wire.Request, req *kmsg.DescribeClusterRequest) {
	resp := kmsg.NewPtrDescribeClusterResponse()
	if r.Version >= 1 && req.EndpointType != endpointBrokers {
		err := refuse(kerr.UnsupportedEndpointType, fmt.Sprintf("endpoint type %d is not known", req.EndpointType))
		if req.EndpointType == endpointControllers {
			err = refuse(kerr.MismatchedEndpointType, "this is an endpoint of a broker: controllers have none of their own")
		}
		resp.ErrorCode, resp.ErrorMessage = code(err), message(err)
		r.Finish(resp)
		return
	}
	resp.EndpointType = endpointBrokers
	resp.ClusterID, resp.ControllerID = s.cluster.ClusterID(), s.controller(r.Listener())
	for _, b := range s.On(r.Listener()).Brokers() {
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{
			NodeID: int32(b.ID), Host: b.KafkaHost, Port: b.KafkaPort, Rack: backend.RackOf(b),
		})
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = r.Operations(acl.Cluster)
	}
	r.Finish(resp)
}
