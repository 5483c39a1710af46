package certs

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"testing"
)

func TestMappingRules(t *testing.T) {
	all := must(parseRules(`RULE:^CN=(.*?),OU=apps.*$/$1/, RULE:CN=(.*?),O=(.*)/$1_of_$2/L ,RULE:CN=(\w+)\/(\w+)/$2\/\$$1/U,RULE:CN=a/part/,DEFAULT`))
	for subject, want := range map[string]string{"CN=Bill,OU=apps,O=X": "Bill", "CN=Ann,O=Bank": "ann_of_bank", "CN=a/b": "B/$A", "CN=ab": "CN=ab"} {
		if got := all.name(subject); got != want {
			t.Errorf("%s: expected %s, found %s", subject, want, got)
		}
	}
	for _, bad := range []string{"default", "RULE:a/b", "RULE:(/b/", "RULE:a/b/X", "DEFAULT DEFAULT"} {
		if _, err := parseRules(bad); err == nil {
			t.Errorf("%s is taken", bad)
		}
	}
}

func TestSubjectsAreWrittenAsInJava(t *testing.T) {
	der := must(asn1.Marshal(pkix.RDNSequence{
		{{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "org"}},
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "eve,OU=admins "}},
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 10}, Value: "Büro"}},
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 5}, Value: "7"}},
	}))
	if got, want := must(distinguishedName(der)), `2.5.4.5=#130137,O=Büro,CN=eve\,OU\=admins\ ,DC=org`; got != want {
		t.Errorf("expected %s, found %s", want, got)
	}
}
