package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"thermocline/wal/vfs"
)

// tgt is a ticket-granting ticket, and a client that gets the brokers' tickets with it and keeps them.
type tgt struct {
	credentials.Credential
	client *client.Client
}

// newTGT makes a client that has nothing but the ticket, and does not know that it is renewable.
// So gokrb5 neither renews nor logs in behind this package's back.
func newTGT(conf *krb5Conf, ticket credentials.Credential) (*tgt, error) {
	final := ticket
	final.RenewTill = time.Time{}
	cache := &credentials.CCache{DefaultPrincipal: ticket.Client, Credentials: []*credentials.Credential{&final}}

	cl, err := client.NewFromCCache(cache, conf.forLibrary())
	return &tgt{ticket, cl}, err
}

// granted is the TGT in a KDC's answer.
func granted(conf *krb5Conf, answer *messages.KDCRepFields) (*tgt, error) {
	raw, err := answer.Ticket.Marshal()
	if err != nil {
		return nil, err
	}

	secret := answer.DecryptedEncPart
	ticket := credentials.Credential{Ticket: raw, Key: secret.Key, AuthTime: secret.AuthTime, EndTime: secret.EndTime, RenewTill: secret.RenewTill}
	ticket.Client.PrincipalName, ticket.Client.Realm = answer.CName, answer.CRealm
	ticket.Server.PrincipalName, ticket.Server.Realm = answer.Ticket.SName, answer.Ticket.Realm
	return newTGT(conf, ticket)
}

func (t *tgt) valid() bool { return t != nil && time.Now().Before(t.EndTime) }

// principal is the login's name and realm.
func (l Login) principal(conf *krb5Conf) (name, realm string) {
	name, realm, _ = strings.Cut(l.Principal, "@")
	return name, cmp.Or(realm, conf.defaults["default_realm"])
}

// fromKeytab logs in.
func (l Login) fromKeytab(conf *krb5Conf) (*tgt, error) {
	name, realm := l.principal(conf)
	if realm == "" {
		return nil, fmt.Errorf("%s has no default_realm: write the principal as %s@REALM", conf.paths, name)
	}
	keys, err := readKeytab(l.Keytab, name+"@"+realm)
	if err != nil {
		return nil, err
	}

	settings := conf.forLibrary()
	settings.LibDefaults.DefaultTktEnctypeIDs = offeredTypes(keys)

	// Active Directory does not answer the negotiation of FAST as gokrb5 expects.
	cl := client.NewWithKeytab(name, realm, keys, settings, client.DisablePAFXFAST(true))
	req, err := messages.NewASReqForTGT(realm, settings, cl.Credentials.CName())
	if err != nil {
		return nil, err
	}
	answer, err := cl.ASExchange(realm, req, 0)
	if err != nil {
		return nil, l.explain(err, "krbtgt/"+realm)
	}
	return granted(conf, &answer.KDCRepFields)
}

// offeredTypes puts the keytab's encryption types first, since the KDC encrypts its answer with the first
// that it has for the principal. The others are for the session key, whose type the KDC's own key limits.
func offeredTypes(keys *keytab.Keytab) []int32 {
	has := map[int32]bool{}
	for _, e := range keys.Entries {
		has[e.Key.KeyType] = true
	}

	own := slices.DeleteFunc(slices.Concat(aes, []int32{etypeID.RC4_HMAC}), func(typ int32) bool { return !has[typ] })
	others := slices.DeleteFunc(slices.Clone(aes), func(typ int32) bool { return has[typ] })
	return append(own, others...)
}

// readKeytab returns the newest keys of a principal.
func readKeytab(path, principal string) (*keytab.Keytab, error) {
	raw, err := vfs.ReadSecret(strings.TrimPrefix(strings.TrimPrefix(path, "FILE:"), "file:"))
	if err != nil {
		return nil, fmt.Errorf("the keytab: %w", err)
	}
	all := keytab.New()
	if !parses(all.Unmarshal, raw) {
		return nil, fmt.Errorf("%s is no keytab, or is cut off: export it again, as with ktadd in kadmin", path)
	}

	own := keytab.New()
	var others []string
	for _, e := range all.Entries {
		switch {
		case e.Principal.String() != principal:
			others = append(others, e.Principal.String())
		case len(own.Entries) == 0 || e.KVNO > own.Entries[0].KVNO:
			own.Entries = append(own.Entries[:0], e)
		case e.KVNO == own.Entries[0].KVNO:
			own.Entries = append(own.Entries, e)
		}
	}
	if len(own.Entries) == 0 {
		slices.Sort(others)
		return nil, fmt.Errorf("the keytab %s has no key of %s, only of %q: correct the principal, or name its keytab", path, principal, slices.Compact(others))
	}
	return own, nil
}

// parses runs one of gokrb5's parsers. They panic at a file that is cut off, as a cache
// is while kinit writes it, and their errors quote the keys.
func parses(unmarshal func([]byte) error, raw []byte) (ok bool) {
	defer func() { _ = recover() }()
	return unmarshal(slices.Clip(raw)) == nil
}

// fromCache takes the TGT of the ticket cache if that lasts longer than held, which may be nil. Else it renews held.
func (l Login) fromCache(conf *krb5Conf, held *tgt) (*tgt, error) {
	cached, err := l.readCache(conf)
	switch {
	case !held.valid() || err == nil && cached.EndTime.After(held.EndTime):
		return cached, err
	case !held.RenewTill.After(held.EndTime):
		return held, nil
	}

	var ticket messages.Ticket
	if err := ticket.Unmarshal(held.Ticket); err != nil {
		return nil, err
	}
	_, answer, err := held.client.TGSREQGenerateAndExchange(ticket.SName, ticket.Realm, ticket, held.Key, true)
	if err != nil {
		return nil, l.explain(err, ticket.SName.PrincipalNameString())
	}
	return granted(conf, &answer.KDCRepFields)
}

var errNoTicket = errors.New("run kinit, or name a keytab in the properties file")

func (l Login) readCache(conf *krb5Conf) (*tgt, error) {
	name := cmp.Or(l.Cache, os.Getenv("KRB5CCNAME"), conf.defaults["default_ccache_name"], "/tmp/krb5cc_%{uid}")
	path := strings.ReplaceAll(strings.TrimPrefix(name, "FILE:"), "%{uid}", fmt.Sprint(os.Getuid()))
	if kind, _, typed := strings.Cut(path, ":"); typed && len(kind) > 1 && !strings.Contains(kind, "/") { // one letter is a drive
		return nil, fmt.Errorf("the ticket cache is %s, and only files can be read: set KRB5CCNAME=FILE:/some/path and %w", name, errNoTicket)
	}

	raw, err := vfs.ReadSecret(path)
	if err != nil {
		return nil, fmt.Errorf("the ticket cache: %w: %w", err, errNoTicket)
	}
	var cache credentials.CCache
	if !parses(cache.Unmarshal, raw) {
		return nil, fmt.Errorf("%s is no ticket cache, or is cut off: %w", path, errNoTicket)
	}

	owner, realm := cache.GetClientPrincipalName().PrincipalNameString(), cache.GetClientRealm()
	if l.Principal != "" && l.Principal != owner && l.Principal != owner+"@"+realm {
		return nil, fmt.Errorf("the ticket cache %s is of %s@%s, not of %s: %w", path, owner, realm, l.Principal, errNoTicket)
	}
	ticket, found := cache.GetEntry(types.NewPrincipalName(nametype.KRB_NT_SRV_INST, "krbtgt/"+realm))
	if !found || time.Now().After(ticket.EndTime) {
		return nil, fmt.Errorf("the ticket of %s@%s in %s is missing or has expired: %w", owner, realm, path, errNoTicket)
	}
	return newTGT(conf, *ticket)
}
