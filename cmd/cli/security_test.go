package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestWhereCredentialsComeFrom(t *testing.T) {
	t.Chdir(t.TempDir())
	const java = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config=Module required \\\n  username=ann password=\"a ${b};\\\\\"c\";\n"
	for name, text := range map[string]string{
		"java": java, "open": java, "typo": "security.protocol=TLS", "secret": "sesame\n",
		"kcat": "security.protocol=sasl_plaintext\nsasl.username=bob\nsasl.password=x",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	os.Chmod("open", 0o644)
	t.Setenv("THERMOCLINE_PASSWORD", "the other cluster's")
	for line, want := range map[string]string{
		"":                                           "false|||<nil>",
		"--from-command-config java":                 `true|ann|a ${b};"c|<nil>`,
		"--from-command-config kcat":                 "false|bob|x|<nil>",
		"--from-command-config open":                 "chmod 600",
		"--from-command-config typo":                 "write one of",
		"--from-password-file secret":                "give --from-user",
		"--from-command-config java --from-user eve": "$THERMOCLINE_FROM_PASSWORD",
		"--from-tls-ca ca --from-user eve --from-password-file secret": "true|eve|sesame|<nil>",
	} {
		var s Security
		flags := pflag.NewFlagSet("", pflag.PanicOnError)
		s.AddFlags(flags, "from-")
		flags.Parse(strings.Fields(line))
		c, err := s.resolve()
		if got := fmt.Sprintf("%v|%s|%s|%v", c.tls, c.user, c.password, err); !strings.Contains(got, want) {
			t.Errorf("%s: expected %s, found %s", line, want, got)
		}
	}
}

func TestKerberosInProperties(t *testing.T) {
	t.Chdir(t.TempDir())
	const jaas = "sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required "
	for properties, want := range map[string]string{
		jaas + `useKeyTab=true keyTab="/k" principal="a/b@C" serviceName=broker;`:                         "true {broker a/b@C /k }",
		jaas + `useKeyTab=false keyTab="/k" useTicketCache=true ticketCache="/c";`:                        "true {   /c}",
		"sasl.kerberos.keytab=/k\nsasl.kerberos.principal=a\nsasl.kerberos.service.name=broker":           "true {broker a /k }",
		"sasl.mechanisms=GSSAPI\nsasl.kerberos.principal=kafkaclient":                                     "true {   }",
		"sasl.kerberos.service.name=kafka\nsasl.username=bob\nsasl.password=x":                            "false",
		"sasl.mechanism=GSSAPI\nsasl.kerberos.service.name=kafka\nsecurity.protocol=PLAINTEXT":            "false",
		"sasl.mechanism=OAUTHBEARER\nsasl.kerberos.keytab=/k\nsasl.oauthbearer.token.endpoint.url=file:t": "false",
	} {
		if err := os.WriteFile("client", []byte("security.protocol=SASL_SSL\n"+properties), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := (&Security{file: "client"}).read()
		if found := fmt.Sprint(c.usesKerberos(), c.kerberos); err != nil || !strings.HasPrefix(found, want) {
			t.Errorf("%s: expected %s, found %s, %v", properties, want, found, err)
		}
	}
}
