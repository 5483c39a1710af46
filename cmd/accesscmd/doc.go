// Package accesscmd has the commands for ACLs and quotas. They work on any Kafka cluster.
package accesscmd
