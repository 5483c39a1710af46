package transport

import "fmt"

// nameOf is what the log calls a peer.
func (t *Transport) nameOf(replica uint64) string {
	if m, _ := t.o.Members(replica); m.Name != "" {
		return m.Name
	}
	return replicaName(replica)
}

// replicaName writes a replica id as /status does.
func replicaName(replica uint64) string { return fmt.Sprintf("r%x", replica) }
