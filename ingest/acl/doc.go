// Package acl says who may do what, as Kafka's StandardAuthorizer does (KIP-801). It has no
// I/O and no clock: an answer follows from principal, host, operation, resource and the
// rules that it was given. Package access keeps those in the metadata.
//
// The first of these that applies decides:
//
//  1. A super user may.
//  2. A rule denies the operation, or All.
//  3. A rule allows it, or All, or one that implies it: Read, Write, Delete and Alter imply
//     Describe, AlterConfigs implies DescribeConfigs. A denial implies nothing.
//  4. No rule at all, of whatever principal, is about the resource:
//     allow.everyone.if.no.acl.found says.
//  5. Denied.
//
// A rule is about a resource by its name, by a prefix of it (KIP-290), or by the literal
// name "*". The principal "User:*" and the host "*" are everybody and everywhere.
package acl
