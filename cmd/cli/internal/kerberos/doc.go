// Package kerberos logs commands in to Apache Kafka with SASL GSSAPI, from a keytab or a ticket
// cache. Thermocline's own brokers do not take such a login.
//
// gokrb5 speaks to the KDC, and franz-go to the brokers. This package adds what a mirror that runs
// for days needs: it keeps the ticket-granting ticket (TGT) fresh, reads all files again
// when it does, bounds the wait for the KDC, and says what to do about a failure.
package kerberos
