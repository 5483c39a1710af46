package api

import (
	"net/http"
	"strconv"

	"thermocline/cmd/admin/gate"
	"thermocline/cmd/console/survey"
	"thermocline/metadata"
)

type ofBroker struct {
	Broker string `path:"broker" json:"-"`
}

func okToStop(c *call, in ofBroker) (survey.StopVerdict, error) {
	id, err := strconv.ParseInt(in.Broker, 10, 32)
	verdict, known := c.station.MayStop(metadata.BrokerID(id))
	if err != nil || !known {
		return survey.StopVerdict{}, gate.Refuse(http.StatusNotFound, "there is no broker with this node.id: `thermocline status` lists them")
	}
	return verdict, nil
}
