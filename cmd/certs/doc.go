// Package certs has a process's certificates: it reads them, follows their files, says who
// a peer is, and makes a private authority (thermocline certs).
//
// One authority may sign for brokers and for clients, so its signature does not make a
// broker. A broker's certificate is also valid for one of cluster.ssl.names; replication,
// etcd and calls between brokers ask for that, in both directions, and for no address.
//
// New files count from the next handshake on, and connections stay. Files that do not fit
// together, as in the middle of a renewal, leave those of before in use. Sessions are never
// resumed, so that each connection is judged by what is in force.
package certs
