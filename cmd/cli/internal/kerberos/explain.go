package kerberos

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// Error is a login that has failed before a broker was asked.
type Error struct{ cause error }

// Error says what to do.
func (e Error) Error() string { return "Kerberos: " + e.cause.Error() }

const kdcAway = "no KDC answers: see that it runs, and that krb5.conf ($KRB5_CONFIG) names it for the realm"

// lastAttempt finds the last KDC and its failure in gokrb5's list of attempts. That names this
// side's ports too, which would make each error of an outage a new one.
var lastAttempt = regexp.MustCompile(`^.* (?:tcp|udp) (?:\S+->)?([^)]*)\)?$`)

// explain says what to do about a failed request for a service's ticket. gokrb5 has turned the KDC's code into text by then.
func (l Login) explain(err error, service string) error {
	has := func(text string) bool { return strings.Contains(err.Error(), text) }
	who := cmp.Or(l.Principal, "the ticket cache's principal")

	var advice string
	switch {
	case has("KRB_AP_ERR_SKEW"), has("KRB_AP_ERR_TKT_NYV"), has("KDC_ERR_NEVER_VALID"), has("clock skew"):
		advice = "the clocks of this machine and of the KDC are too far apart: set both by NTP"
	case has("KDC_ERR_S_PRINCIPAL_UNKNOWN"):
		advice = "the KDC does not know the service principal " + service +
			": check sasl.kerberos.service.name, and name the broker by the host in its principal"
	case has("KDC_ERR_C_PRINCIPAL_UNKNOWN"):
		advice = "the KDC does not know " + who + ": correct the principal, or have it created"
	case has("KDC_ERR_CLIENT_REVOKED"), has("KDC_ERR_KEY_EXPIRED"), has("KDC_ERR_NAME_EXP"):
		advice = who + " is locked or has expired: ask who runs the KDC"
	case has("KDC_ERR_ETYPE_NOSUPP"):
		advice = "the KDC shares no encryption type with this client: " + who + " and " + service + " need AES keys"
	case has("KDC_ERR_PREAUTH_FAILED"), has("keytab"):
		advice = "the keytab " + l.Keytab + " does not have the key that the KDC has for " + who + ": export it again, as with ktadd in kadmin"
	case has("Networking_Error"), has("KDCs"):
		return fmt.Errorf("%s (%s)", kdcAway, lastAttempt.ReplaceAllString(err.Error(), "$1"))
	default:
		advice = "the KDC gives no ticket for " + service
	}
	return fmt.Errorf("%s (%w)", advice, err)
}
