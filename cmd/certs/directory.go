package certs

import (
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"thermocline/cmd/config"
)

// Directory keeps an Authority, and what it has signed:
//
//	ca.pem            the authority's certificate, for everybody; two while it changes
//	ca.key            its key, for no broker and no client
//	ca.next.key       while the authority changes, the key of the one that does not sign yet
//	admin.properties  how the first administrator connects, in the form of Kafka's clients
//	brokers/HOST/     one broker's certs.dir: broker.pem, ca.pem, and for the first
//	                  brokers admin.password
//	clients/NAME.pem  a client's key and certificate
type Directory struct {
	Path string
	// Validity is that of the certificates that are made.
	Validity  time.Duration
	authority *Authority
	// other is the next or the former authority while that changes, else nil. It is trusted too.
	other *x509.Certificate
}

const (
	authorityKeyFile = "ca.key"
	// AdminFile is the first administrator's, in a Directory.
	AdminFile = "admin.properties"

	secret, public fs.FileMode = 0o600, 0o644
)

// Init makes a Directory with a new authority, a first administrator, and a broker for each
// of hosts, as AddBroker takes them. It never replaces an authority.
func Init(path string, validity time.Duration, hosts ...string) (*Directory, error) {
	for _, name := range []string{authorityKeyFile, config.AuthorityFile} {
		if _, err := os.Stat(filepath.Join(path, name)); err == nil {
			return nil, fmt.Errorf("%s has an authority already: thermocline certs broker, client and renew use it", path)
		}
	}
	a, err := NewAuthority()
	if err != nil {
		return nil, err
	}
	key, err := a.Key()
	if err != nil {
		return nil, err
	}
	d, password := &Directory{Path: path, Validity: validity, authority: a}, rand.Text()
	for _, host := range hosts {
		dir, err := d.AddBroker(host)
		if err == nil {
			err = write(filepath.Join(dir, config.AdminPasswordFile), []byte(password+"\n"), secret)
		}
		if err != nil {
			return nil, err
		}
	}
	admin := fmt.Appendf(nil, adminProperties, password, asProperty(a.Certificate()))
	return d, errors.Join(
		write(filepath.Join(path, AdminFile), admin, secret),
		write(filepath.Join(path, authorityKeyFile), key, secret),
		write(filepath.Join(path, config.AuthorityFile), a.Certificate(), public),
	)
}

const adminProperties = `# For --command-config, of thermocline and of Kafka's tools.
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="%s";
ssl.truststore.type=PEM
ssl.truststore.certificates=%s
`

// OpenDirectory goes on with what Init has made.
func OpenDirectory(path string, validity time.Duration) (*Directory, error) {
	d := &Directory{Path: path, Validity: validity}
	if err := d.readAuthorities(); err != nil {
		return nil, fmt.Errorf("expected the authority that thermocline init or certs init has made (name its directory with --dir): %w", err)
	}
	return d, nil
}

// readAuthorities finds the certificate in ca.pem that ca.key belongs to, and the other one of a change.
func (d *Directory) readAuthorities() error {
	source := Source{Key: filepath.Join(d.Path, authorityKeyFile), Chain: filepath.Join(d.Path, config.AuthorityFile)}
	files, err := source.read()
	if err != nil {
		return err
	}

	m, err := source.parse(files)
	if all, _ := certificates(files.chain); err != nil && len(all) == 2 { // after a switch the second one signs
		files.chain = string(certificatesPEM(all[1], all[0]))
		m, err = source.parse(files)
	}
	if err != nil {
		return err
	}

	d.authority = &Authority{m.pair.Leaf, m.pair.PrivateKey}
	if len(m.own) == 2 && madeHere(m.own[1]) {
		d.other = m.own[1]
	}
	return nil
}

// trusted are the authorities that brokers and clients are to trust.
func (d *Directory) trusted() []*x509.Certificate {
	if d.other == nil {
		return []*x509.Certificate{d.authority.certificate}
	}
	return []*x509.Certificate{d.authority.certificate, d.other}
}

// BrokerDir is the certs.dir of a host's broker.
func (d *Directory) BrokerDir(host string) string {
	first, _, _ := strings.Cut(host, "+")
	return filepath.Join(d.Path, "brokers", first)
}

// AddBroker makes a broker's directory, and returns it. Its host may have several names and
// addresses, with + between them.
func (d *Directory) AddBroker(host string) (string, error) {
	names, dir := strings.Split(host, "+"), d.BrokerDir(host)
	pair, err := d.authority.Broker(d.Validity, names[0], names[1:]...)
	if err != nil {
		return "", err
	}
	return dir, errors.Join(write(filepath.Join(dir, config.AuthorityFile), certificatesPEM(d.trusted()...), public), write(filepath.Join(dir, config.BrokerFile), pair, secret))
}

// AddClient makes a client's file, and returns it.
func (d *Directory) AddClient(name string) (string, error) {
	if name == "" || strings.Contains(name, "/") {
		return "", fmt.Errorf("%q cannot name a file: write a name without /", name)
	}
	pair, err := d.authority.Client(d.Validity, name)
	if err != nil {
		return "", err
	}
	file := filepath.Join(d.Path, "clients", name+".pem")
	return file, write(file, pair, secret)
}

// Renew gives each broker and client a new key and certificate with the names of the old
// one, and returns their files.
func (d *Directory) Renew() (files []string, _ error) {
	for _, file := range d.issued() {
		if err := d.renew(file); err != nil {
			return files, err
		}
		files = append(files, file)
	}
	return files, nil
}

// issued lists the files of the brokers' and clients' certificates.
func (d *Directory) issued() (files []string) {
	for _, pattern := range []string{"brokers/*/" + config.BrokerFile, "clients/*.pem"} {
		found, _ := fs.Glob(os.DirFS(d.Path), pattern) // which is well formed
		for _, name := range found {
			files = append(files, filepath.Join(d.Path, name))
		}
	}
	return files
}

func (d *Directory) renew(file string) error {
	old, err := Source{Key: file, Chain: file}.load()
	if err != nil {
		return err
	}
	ofOther := d.other != nil && old.pair.Leaf.CheckSignatureFrom(d.other) == nil
	if err := old.pair.Leaf.CheckSignatureFrom(d.authority.certificate); err != nil && !ofOther {
		return fmt.Errorf("%s was not issued by this authority: move it away: %w", file, err)
	}
	pair, err := d.authority.issue(old.pair.Leaf, d.Validity)
	if err != nil {
		return err
	}
	return write(file, pair, secret)
}

// write replaces a file at once: a broker may be following it.
func write(path string, contents []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*")
	if err != nil {
		return err
	}
	_, err = f.Write(contents)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return os.Rename(f.Name(), path)
}
