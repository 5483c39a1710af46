package console

import (
	"context"
	"errors"
	"net/http"
	"time"

	"thermocline/cmd/cli"
	"thermocline/cmd/console/survey"
)

// bundleWithin is longer than a broker waits for the others.
const bundleWithin = time.Minute

// FetchBundle asks the first of some HTTP ports that responds for a support bundle.
func FetchBundle(ctx context.Context, hosts []string, security *cli.Security) (*survey.Bundle, error) {
	ctx, cancel := context.WithTimeout(ctx, bundleWithin)
	defer cancel()

	var bundle survey.Bundle
	broker := client{hosts: hosts, security: *security}
	return &bundle, broker.call(ctx, http.MethodPost, "/bundle", nil, &bundle)
}

// Unavailable tells whether an error has the refusal of a broker that is starting or stopping.
func Unavailable(err error) bool { return errors.As(err, new(unavailableError)) }
