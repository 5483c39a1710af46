package main

import (
	"net"
	"os"
	"strconv"
	"strings"

	"thermocline/cmd/config"
	"thermocline/metadata"
)

// warnOfSameID tells if the broker of --config has the id of one of the old site, at another address.
// librdkafka before 2.16 keeps its coordinator's address for as long as that has the same id.
func (p *promoting) warnOfSameID(old []*metadata.Broker, say func(format string, args ...any)) {
	if p.file == "" {
		return
	}
	c, _ := config.Load(p.file, os.LookupEnv, nil) // A promotion needs only the store of that file.

	for _, b := range old {
		address := net.JoinHostPort(b.KafkaHost, strconv.Itoa(int(b.KafkaPort)))
		advertised := c.AdvertisedListeners + "," + c.Get("listeners") + ","

		if int32(b.ID) == c.NodeID && !strings.Contains(advertised, "://"+address+",") {
			say("WARNING: both sites have a broker %d. Consumers of librdkafka before 2.16 keep its old address, and stop within a minute. "+
				"Restart them, or give this site other ids before its brokers start: see \"What clients need\" in docs/second-site.md", b.ID)
		}
	}
}
