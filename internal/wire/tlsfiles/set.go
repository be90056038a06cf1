package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Names are the PEM files of one side of TLS connections. Each of them may be empty, but Cert and
// Key belong together.
type Names struct {
	// Cert has the certificate that this side presents, followed by its intermediate certificates.
	// Key has the private key of the certificate.
	Cert, Key string
	// CA has the certificates of the authorities that this side trusts.
	CA string
}

// Set is the content of the files at one moment, when they fitted together. It does not change.
type Set struct {
	names Names
	raw   contents
	// Certificate is what this side presents, and nil without Names.Cert. Its Leaf is set.
	Certificate *tls.Certificate
	// Authorities are the certificates of Names.CA, and Pool has the same certificates. Both are nil
	// without Names.CA.
	Authorities []*x509.Certificate
	Pool        *x509.CertPool
}

// contents are the bytes of the three files.
type contents struct{ cert, key, ca []byte }

func (c contents) equal(o contents) bool {
	return bytes.Equal(c.cert, o.cert) && bytes.Equal(c.key, o.key) && bytes.Equal(c.ca, o.ca)
}

// read reads the files that have a name.
func (n Names) read() (c contents, err error) {
	for _, f := range []struct {
		name string
		to   *[]byte
	}{{n.Cert, &c.cert}, {n.Key, &c.key}, {n.CA, &c.ca}} {
		if f.name == "" {
			continue
		}
		if *f.to, err = os.ReadFile(f.name); err != nil {
			return c, err // it names the file
		}
	}
	return c, nil
}

// parse returns the set that the files make up, or an error that names the file that is wrong.
func (n Names) parse(c contents) (*Set, error) {
	s := &Set{names: n, raw: c}
	if (n.Cert == "") != (n.Key == "") {
		return nil, errors.New("a certificate needs its private key, and a key its certificate: name both files")
	}
	if n.Cert != "" {
		if err := s.parseCertificate(c); err != nil {
			return nil, err
		}
	}
	if n.CA == "" {
		return s, nil
	}
	var err error
	if s.Authorities, err = certificates(n.CA, c.ca); err != nil {
		return nil, err
	}
	s.Pool = x509.NewCertPool()
	for _, a := range s.Authorities {
		s.Pool.AddCert(a)
	}
	return s, nil
}

func (s *Set) parseCertificate(c contents) error {
	chain, err := certificates(s.names.Cert, c.cert)
	if err != nil {
		return err
	}
	block, rest := pem.Decode(c.key)
	for block != nil && !strings.HasSuffix(block.Type, "PRIVATE KEY") { // parameters may precede the key
		block, rest = pem.Decode(rest)
	}
	if block == nil {
		return fmt.Errorf("%s: there is no whole private key in PEM form", s.names.Key)
	}
	pair, err := tls.X509KeyPair(c.cert, c.key)
	if err != nil {
		return fmt.Errorf("the certificate %s and the key %s do not fit together: %s", s.names.Cert, s.names.Key, strings.TrimPrefix(err.Error(), "tls: "))
	}
	pair.Leaf = chain[0]
	s.Certificate = &pair
	return nil
}

// certificateBegins finds the first line of a certificate, unless that is commented out.
var certificateBegins = regexp.MustCompile(`(?m)^[^#\n]*-----BEGIN CERTIFICATE-----`)

// certificates returns the certificates of a PEM file, at least one. A file that ends within a
// certificate is an error: somebody may still be writing it.
func certificates(file string, data []byte) ([]*x509.Certificate, error) {
	var list []*x509.Certificate
	block, rest := pem.Decode(data)
	for ; block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: certificate %d: %s", file, len(list)+1, strings.TrimPrefix(err.Error(), "x509: "))
		}
		list = append(list, cert)
	}
	if bytes.Contains(rest, []byte("-----BEGIN")) {
		return nil, fmt.Errorf("%s: the file ends within a certificate", file)
	}
	// pem.Decode skips what it cannot read.
	if begun := len(certificateBegins.FindAll(data, -1)); begun > len(list) {
		return nil, fmt.Errorf("%s: only %d of its %d certificates can be read: look for missing lines, and for characters before -----BEGIN", file, len(list), begun)
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%s: there is no certificate in PEM form", file)
	}
	return list, nil
}

// inTime returns an error if this side's certificate is not valid at a time.
func (s *Set) inTime(now time.Time) error {
	if s.Certificate == nil {
		return nil
	}
	switch leaf := s.Certificate.Leaf; {
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("%s: the %s is valid only from %s on", s.names.Cert, describe(leaf), day(leaf.NotBefore))
	case now.After(leaf.NotAfter):
		return fmt.Errorf("%s: the %s has expired", s.names.Cert, describe(leaf))
	}
	return nil
}

// needed yields the certificates without which this side cannot connect, each with its file. Of the
// authorities, the last one to expire counts, since the others may be former ones.
func (s *Set) needed(yield func(file string, c *x509.Certificate) bool) {
	if s.Certificate != nil && !yield(s.names.Cert, s.Certificate.Leaf) {
		return
	}
	if len(s.Authorities) > 0 {
		yield(s.names.CA, slices.MaxFunc(s.Authorities, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }))
	}
}

// ends returns when this side can no longer connect, and the file that ends then.
func (s *Set) ends() (file string, at time.Time) {
	for name, c := range s.needed {
		if at.IsZero() || c.NotAfter.Before(at) {
			file, at = name, c.NotAfter
		}
	}
	return file, at
}

// A certificate is about to end in the last quarter of its life, within these bounds. Issuers renew
// short-lived certificates before that, usually after two thirds.
const leastAlarm, mostAlarm = 10 * time.Minute, 7 * 24 * time.Hour

// alarms returns a sentence for each needed certificate that is about to end, or has ended.
func (s *Set) alarms(now time.Time) (list []string) {
	for file, c := range s.needed {
		left, verb := c.NotAfter.Sub(now), "expires"
		if left < 0 {
			verb = "expired"
		}
		if left < min(max(c.NotAfter.Sub(c.NotBefore)/4, leastAlarm), mostAlarm) {
			list = append(list, fmt.Sprintf("the certificate in %s %s on %s: replace the file, no restart is needed", file, verb, day(c.NotAfter)))
		}
	}
	return list
}
