// Package embedded runs an etcd server inside a broker's process: alone for a
// local stack, or as one of three brokers of a small installation.
// It keeps its data directory to itself, compacts its history, and writes to
// the broker's own log. Brokers reach it without a socket (Client), others
// through its endpoint.
//
// # How a member begins
//
// A member that has forgotten its votes must not vote as if it remembered, and a
// cluster must not be founded where another one may be remembered. So a directory
// says what it is in member.json, written durably before each step that the others
// take notice of, and read before anything else is done:
//
//	member.json  log that names   what it is, and what the next start does
//	             members
//	-            no               new, or cut short: looks at the others (below)
//	-            yes              from before there was a member.json: goes on
//	founding     no               cut short before anybody joined it: as new
//	founding     yes              goes on, and serves when a majority has joined
//	joining      no               a learner that never answered: taken out, joins anew
//	joining      yes              goes on; gets its vote when it has caught up
//	voting       yes              goes on, unless a majority has taken it out: then its
//	                              data are removed, and it joins anew
//	voting       damaged          waits until the others are a majority, then as below
//	voting       no               has lost its memory: joins anew, never founds
//
// A member without data answers the others on its peer address, and looks at them:
//
//	somebody runs etcd            joins through a majority of those that remember, as a
//	                              learner, in the place of the member of its name
//	all are there, all are new    the first by name founds a cluster, the others join it
//	anybody is away               waits: that one may remember a cluster
//	all are there, one has had    waits, and says whose data are to be put back
//	a vote or belongs to a cluster
//
// etcd takes a joiner's id from the first member that lists the others, and one that is catching up
// lists those of the past. So a member that has yet to serve joins anew whenever a majority does not know its id.
// etcd also stops as removed at any 403 from a peer's address. Data go only when a majority of the
// member's own cluster confirms the removal; otherwise a Node restarts the member.
//
// A log may be from an older copy of the directory. A member whose log ends before what the store
// (Config.Committed) or a running member knows to be committed, or that is known to be a copy,
// starts only after one that is neither, and never together with another that is held back. If the leader counts on entries that it lacks,
// etcd gives up (ErrRolledBack); the file rolled-back has the next start join as a new member.
// If the others have gone on without entries that a member has committed (ErrDiverged), its data move
// to member.diverged, and it joins as a new member too.
//
// Config.InitialCluster says where members are, also later: one that the cluster has
// under another address (localhost, while it was alone) tells it the new one. When all
// have moved, each first changes the others' addresses in its own database. That can fail if a
// join was cut short: start the members once at their former addresses.
//
// Nobody takes a place that is in use: neither while somebody answers at the
// member's own address, nor against the word of Config.Vacant. Waiting says what a
// member waits for.
//
// # How the members change
//
// Every broker has a Node, which runs a member or connects to the others', and takes the steps
// that package membership decides on. A broker joins by itself, as above, and etcd's leader removes
// members. Nothing else is stored of a change: after a crash the next step follows from the members
// and the brokers' rows. A Node keeps the members in etcd-members.json, and at a start believes that
// file, except for entries of the settings that have changed since it was written.
package embedded
