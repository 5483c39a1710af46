package broker

import (
	"thermocline/ingest"
	"thermocline/ingest/insync/lease"
	"thermocline/ingest/reach"
	"thermocline/metadata"
	"thermocline/wal/transport"
)

// routes lists what other brokers may request from this one.
func (b *Broker) routes(leases *lease.Holder) []transport.Route {
	readers := b.answers()
	serveReader := func(_ uint64, request []byte) ([]byte, bool) { return readers.To(request), true }
	return []transport.Route{
		{Kind: transport.KindReaderV1, Line: serveReader},
		{Kind: transport.KindReaderV2, Line: serveReader},
		{Kind: transport.KindReaderV3, Line: serveReader},
		{Kind: transport.KindReaderV4, Line: serveReader},
		{Kind: transport.KindRepair, Line: func(_ uint64, request []byte) ([]byte, bool) {
			return b.writer.repairer.Answer(b.ctx, request)
		}},
		{Kind: transport.KindWitness, Line: func(from uint64, request []byte) ([]byte, bool) {
			return b.witness.Respond(b.ctx, from, request)
		}},

		{Kind: transport.KindTransaction, Talk: func(from uint64, request []byte, respond func([]byte)) bool {
			b.transactions.relay.Hear(from, request, respond)
			return true
		}},
		{Kind: transport.KindMove, Talk: func(_ uint64, request []byte, respond func([]byte)) bool {
			b.movers.exchange.Hear(request, respond)
			return true
		}},
		{Kind: transport.KindReach, Talk: func(from uint64, request []byte, respond func([]byte)) bool {
			if !reach.IsQuestion(request) {
				return false
			}
			respond(reach.Answer(b.view, metadata.ReplicaID(from)))
			return true
		}},
		{Kind: transport.KindLeaders, Talk: func(_ uint64, _ []byte, respond func([]byte)) bool {
			respond(reach.LeadersResponse(b.replicas.Hints()))
			return true
		}},
		{Kind: transport.KindBounds, Talk: func(_ uint64, request []byte, respond func([]byte)) bool {
			response := readers.To(request[1:])
			if len(response) > transport.MaxTalk { // It would end the connection that transactions use too.
				return false
			}
			respond(response)
			return true
		}},
		{Kind: transport.KindTable, Talk: tableTasks{b}.serve},
		ingest.ShareOffsetsRoute(b.ctx, served{b.replicas}, b.groups),
		{Kind: transport.KindLease, Talk: func(from uint64, _ []byte, respond func([]byte)) bool {
			respond(leases.Respond(metadata.ReplicaID(from)))
			return true
		}},
	}
}
