package certs

import (
	"cmp"
	"crypto/tls"
	"encoding/asn1"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"thermocline/ingest/wire"
)

// rules are ssl.principal.mapping.rules (KIP-371): the first that matches all of a
// certificate's subject makes a user's name of it.
type rules []rule

type rule struct {
	pattern     *regexp.Regexp // nil: DEFAULT
	replacement string
	toCase      string // L, U or empty
}

var (
	oneRule = regexp.MustCompile(`^(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,\s*|$)`)
	// javaSpecial is what Java's replacements write in another way than Go's.
	javaSpecial = regexp.MustCompile(`\\.|\$\d`)
)

func parseRules(text string) (all rules, _ error) {
	for text = cmp.Or(strings.TrimSpace(text), "DEFAULT"); text != ""; {
		m := oneRule.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("ssl.principal.mapping.rules: expected DEFAULT or RULE:pattern/replacement/[LU], found %q", text)
		}
		if text = text[len(m[0]):]; strings.HasPrefix(m[0], "DEFAULT") {
			all = append(all, rule{})
			continue
		}
		pattern, err := regexp.Compile("^(?:" + m[1] + ")$")
		if err != nil {
			return nil, fmt.Errorf("ssl.principal.mapping.rules: %w", err)
		}
		all = append(all, rule{pattern, javaSpecial.ReplaceAllStringFunc(m[2], func(s string) string {
			if s[0] == '$' {
				return "${" + s[1:] + "}"
			}
			return strings.ReplaceAll(s[1:], "$", "$$")
		}), m[3]})
	}
	return all, nil
}

// name returns a subject's user; empty if no rule matches.
func (all rules) name(subject string) string {
	for _, r := range all {
		if r.pattern == nil {
			return subject
		}
		if !r.pattern.MatchString(subject) {
			continue
		}
		name := r.pattern.ReplaceAllString(subject, r.replacement)
		switch r.toCase {
		case "L":
			return strings.ToLower(name)
		case "U":
			return strings.ToUpper(name)
		}
		return name
	}
	return ""
}

// identify names a connection's client by the certificate that TLS has verified.
func (all rules) identify(s *tls.ConnectionState) (wire.Principal, error) {
	if len(s.VerifiedChains) == 0 {
		return wire.Anonymous, nil
	}
	subject, err := distinguishedName(s.VerifiedChains[0][0].RawSubject)
	if err != nil {
		return wire.Principal{}, err
	}
	name := all.name(subject)
	if name == "" {
		return wire.Principal{}, fmt.Errorf("none of ssl.principal.mapping.rules makes a name of %q", subject)
	}
	return wire.User(name), nil
}

var (
	keywords = map[string]string{
		"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
		"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
	}
	needsEscape = regexp.MustCompile(`[,=+<>#;"\\]|^ | $`)
)

// attributeSET is one part of a name; encoding/asn1 knows a SET by the type's name.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// distinguishedName writes a subject as Java does (RFC 2253), since ACLs and rules that come
// from Kafka have it so. pkix.Name has an order and keywords of its own.
func distinguishedName(der []byte) (string, error) {
	var sets []attributeSET
	if _, err := asn1.Unmarshal(der, &sets); err != nil {
		return "", fmt.Errorf("the certificate's subject: %w", err)
	}
	var parts []string
	for _, set := range slices.Backward(sets) {
		var attributes []string
		for _, a := range set {
			keyword, text := keywords[a.Type.String()], ""
			if _, err := asn1.Unmarshal(a.Value.FullBytes, &text); err == nil && keyword != "" {
				attributes = append(attributes, keyword+"="+needsEscape.ReplaceAllString(text, `\$0`))
			} else {
				attributes = append(attributes, fmt.Sprintf("%s=#%x", cmp.Or(keyword, a.Type.String()), a.Value.FullBytes))
			}
		}
		parts = append(parts, strings.Join(attributes, "+"))
	}
	return strings.Join(parts, ","), nil
}
