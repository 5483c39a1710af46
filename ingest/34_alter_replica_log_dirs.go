package ingest

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// AlterReplicaLogDirs v1-2. A broker has one data directory: a replica can only
// be asked to be where it is; any other directory is not found.
func alterReplicaLogDirsAPI(s *logHandler) wire.API {
	return wire.Handle(wire.API{Key: 34, Name: "AlterReplicaLogDirs", Min: 1, Max: 2}, kmsg.NewPtrAlterReplicaLogDirsRequest, s.handleAlterReplicaLogDirs)
}

func (s *logHandler) handleAlterReplicaLogDirs(r *wire.Request, req *kmsg.AlterReplicaLogDirsRequest) {
	resp := kmsg.NewPtrAlterReplicaLogDirsResponse()
	no := denied(r, acl.Alter, acl.Cluster)
	at := map[string]int{}
	for i := range req.Dirs {
		for _, t := range req.Dirs[i].Topics {
			k, ok := at[t.Topic]
			if !ok {
				k = len(resp.Topics)
				at[t.Topic] = k
				rt := kmsg.NewAlterReplicaLogDirsResponseTopic()
				rt.Topic = t.Topic
				resp.Topics = append(resp.Topics, rt)
			}
			for _, p := range t.Partitions {
				rp := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
				rp.Partition, rp.ErrorCode = p, code(cmp.Or(no, s.moveDir(req.Dirs[i].Dir, t.Topic, p)))
				resp.Topics[k].Partitions = append(resp.Topics[k].Partitions, rp)
			}
		}
	}
	r.Finish(resp)
}

func (s *logHandler) moveDir(dir, topic string, p int32) error {
	if dir != s.cfg.DataDir {
		return kerr.LogDirNotFound
	}
	row, ok := s.cluster.TopicByName(topic)
	if !ok {
		return kerr.UnknownTopicOrPartition
	}
	if _, err := s.Locate(row, p); err != nil {
		return kerr.UnknownTopicOrPartition
	}
	return nil
}
