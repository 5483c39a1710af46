package kerberos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// inFolder changes to a new folder with these files, of which krb5.conf is in force.
func inFolder(t *testing.T, files map[string]string) {
	t.Chdir(t.TempDir())
	t.Setenv("KRB5_CONFIG", "krb5.conf")
	must(t, os.Mkdir("conf.d", 0o700))
	for name, text := range files {
		must(t, os.WriteFile(name, []byte(text), 0o600))
	}
}

func keytabOf(t *testing.T, versions ...uint8) string {
	keys := keytab.New()
	for _, v := range versions {
		must(t, keys.AddEntry("mover", "A.TEST", fmt.Sprint("password ", v), time.Unix(1, 0), v, etypeID.AES128_CTS_HMAC_SHA1_96))
	}
	raw, err := keys.Marshal()
	must(t, err)
	return string(raw)
}

func TestConfigWithIncludesAndBlocks(t *testing.T) {
	inFolder(t, map[string]string{
		"krb5.conf": "includedir conf.d\n[libdefaults]\r\n dns_canonicalize_hostname = fallback\n # default_realm = NO\n default_realm = A.TEST\n" +
			"[realms]\n A.TEST = {\n  auth_to_local_names = {\n   kdc = nobody\n  }\n  kdc = second.test:750 # the spare\n }\n" +
			"[domain_realm]\n .B.test = B.TEST\n",
		"conf.d/site.conf":  "[realms]\nA.TEST={\nkdc=first.test\n}\nB.TEST = {\nkdc = [::1]\n}\n",
		"conf.d/site.conf~": "[libdefaults]\ndefault_realm = OLD.TEST\n",
		"later":             "[libdefaults]\ndefault_realm = LATER.TEST\ndns_lookup_kdc = No\n",
	})
	t.Setenv("KRB5_CONFIG", "absent:krb5.conf:later")

	c, err := loadConfig()
	must(t, err)
	lib := c.forLibrary()
	found := fmt.Sprint(c.kdcs, c.defaults["default_realm"], " ", lib.ResolveRealm("kafka.b.test"), " ", lib.LibDefaults.DNSLookupKDC)
	if want := "map[A.TEST:[first.test:88 second.test:750] B.TEST:[[::1]:88]]A.TEST B.TEST false"; found != want {
		t.Errorf("expected %s, found %s", want, found)
	}
}

func TestNewestKeyCounts(t *testing.T) {
	inFolder(t, map[string]string{"keytab": keytabOf(t, 2, 3, 1)})
	keys, err := readKeytab("FILE:keytab", "mover@A.TEST")
	must(t, err)
	if len(keys.Entries) != 1 || keys.Entries[0].KVNO != 3 {
		t.Errorf("expected the key of version 3 alone, found %v", keys)
	}
}

func TestBadFilesAreExplained(t *testing.T) {
	keys := keytabOf(t, 1)
	inFolder(t, map[string]string{
		"krb5.conf": "[libdefaults]\ndns_lookup_kdc = false\n", "circle": "include circle\n",
		"keytab": keys, "half": keys[:len(keys)-9], "open": keys, "short": "\x05\x04\x00",
	})
	must(t, os.Chmod("open", 0o644))

	for _, c := range []struct {
		conf  string
		login Login
		says  string
	}{
		{"absent", Login{}, "set $KRB5_CONFIG"},
		{"circle", Login{}, "remove the include"},
		{"krb5.conf", Login{Keytab: "keytab"}, "needs a principal"},
		{"krb5.conf", Login{Keytab: "keytab", Principal: "mover"}, "mover@REALM"},
		{"krb5.conf", Login{Keytab: "keytab", Principal: "mover@A.TEST"}, "names it for the realm"},
		{"krb5.conf", Login{Keytab: "half", Principal: "mover@A.TEST"}, "is no keytab"},
		{"krb5.conf", Login{Keytab: "open", Principal: "mover@A.TEST"}, "chmod 600"},
		{"krb5.conf", Login{Cache: "absent"}, "run kinit"},
		{"krb5.conf", Login{Cache: "FILE:short"}, "is no ticket cache"},
		{"krb5.conf", Login{Cache: "KEYRING:persistent:0"}, "only files"},
	} {
		t.Setenv("KRB5_CONFIG", c.conf)
		m, err := c.login.Mechanism()
		if err == nil {
			_, _, err = m.Authenticate(t.Context(), "kafka.test:9092")
		}
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%+v: expected %q, found %v", c.login, c.says, err)
		}
	}
}

// A connection gives up on a silent KDC at its own deadline. The next one gets that attempt's failure, and does not ask again.
func TestSilentKDC(t *testing.T) {
	kdc, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { _ = kdc.Close() }()
	inFolder(t, map[string]string{
		"krb5.conf": "[libdefaults]\nudp_preference_limit = 1\n[realms]\nA.TEST = {\nkdc = " + kdc.Addr().String() + "\n}\n",
		"keytab":    keytabOf(t, 1),
	})
	m, err := Login{Service: "kafka", Keytab: "keytab", Principal: "mover@A.TEST"}.Mechanism()
	must(t, err)

	impatient := errors.New("the connection's deadline")
	ctx, cancel := context.WithTimeoutCause(t.Context(), 200*time.Millisecond, impatient)
	defer cancel()
	if _, _, err := m.Authenticate(ctx, "kafka.test:9092"); err == nil || !strings.Contains(err.Error(), impatient.Error()) {
		t.Fatalf("expected %v, found %v", impatient, err)
	}

	asked, err := kdc.Accept()
	must(t, err)
	must(t, errors.Join(kdc.Close(), asked.Close()))
	_, _, err = m.Authenticate(t.Context(), "kafka.test:9092")
	if err == nil || !strings.Contains(err.Error(), "no KDC answers") || strings.Contains(err.Error(), "refused") {
		t.Errorf("expected the first attempt's failure, found %v", err)
	}
}
