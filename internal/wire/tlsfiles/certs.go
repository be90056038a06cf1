package tlsfiles

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"time"
)

// This file makes the certificates of a cluster: an authority, and what it signs for nodes and
// clients.

const (
	// AuthorityLife is how long an authority is valid, LeafLife how long what it signs.
	AuthorityLife = 10 * 365 * 24 * time.Hour
	LeafLife      = 365 * 24 * time.Hour
	// slack is how long before its creation a certificate is valid, for machines whose clocks are
	// behind.
	slack = time.Hour
)

// NodeName returns the DNS name that proves that a certificate belongs to a node of a cluster.
func NodeName(cluster string) string { return "node." + cluster + ".spex" }

// Pair is a certificate with its private key, both in PEM form.
type Pair struct {
	Cert, Key []byte
	Leaf      *x509.Certificate
}

// CertRequest describes a certificate.
type CertRequest struct {
	// Name is for people. It is the name of the caller in a client's certificate.
	Name string
	// Hosts are the DNS names and IP addresses of a server.
	Hosts []string
	// Life is how long the certificate is valid; 0 means the default.
	Life time.Duration
	// Now is the present time.
	Now time.Time
}

// NewAuthority creates an authority that signs itself. Without a name it gets one that no other
// authority has, so that messages tell the two of a rotation apart.
func NewAuthority(r CertRequest) (Pair, error) {
	if r.Name == "" {
		r.Name = "Spex CA " + r.Now.UTC().Format("2006-01-02") + " " + rand.Text()[:6]
	}
	t := r.template(AuthorityLife)
	t.IsCA, t.BasicConstraintsValid = true, true
	t.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature
	return sign(t, nil)
}

// Node creates a certificate for a node: for its listeners, and for its connections to other nodes.
func (p Pair) Node(r CertRequest, cluster string) (Pair, error) {
	t := r.template(LeafLife)
	t.DNSNames = []string{NodeName(cluster)}
	for _, host := range r.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, host)
		}
	}
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	return sign(t, &p)
}

// Client creates a certificate for a program that connects to servers. It proves no role of a node.
func (p Pair) Client(r CertRequest) (Pair, error) {
	t := r.template(LeafLife)
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return sign(t, &p)
}

func (r CertRequest) template(life time.Duration) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: r.Name}, NotBefore: r.Now.Add(-slack), NotAfter: r.Now.Add(cmp.Or(r.Life, life)), KeyUsage: x509.KeyUsageDigitalSignature,
	}
}

// sign creates a key, and a certificate that ca signs; without ca it signs itself.
func sign(t *x509.Certificate, ca *Pair) (p Pair, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return p, err
	}
	if t.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return p, err
	}
	parent, signer := t, any(key)
	if ca != nil {
		pair, err := tls.X509KeyPair(ca.Cert, ca.Key)
		if err != nil {
			return p, err
		}
		if parent, signer = ca.Leaf, pair.PrivateKey; t.NotAfter.After(parent.NotAfter) {
			t.NotAfter = parent.NotAfter
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, t, parent, key.Public(), signer)
	if err != nil {
		return p, err
	}
	if p.Leaf, err = x509.ParseCertificate(der); err != nil {
		return p, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return p, err
	}
	p.Cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	p.Key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})
	return p, nil
}

// LoadPair reads an authority from its two files.
func LoadPair(cert, key string) (p Pair, err error) {
	if p.Cert, err = os.ReadFile(cert); err != nil {
		return p, err
	}
	if p.Key, err = os.ReadFile(key); err != nil {
		return p, err
	}
	pair, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		return p, fmt.Errorf("%s and %s: %w", cert, key, err)
	}
	if p.Leaf = pair.Leaf; !p.Leaf.IsCA {
		return p, fmt.Errorf("%s is the certificate of %q, not of an authority: name the files that 'spex cert ca' made", cert, p.Leaf.Subject.CommonName)
	}
	return p, nil
}

// Write creates the files of a pair. The key is readable by its owner alone. Write overwrites
// nothing: if one of the files exists, it creates neither.
func (p Pair) Write(cert, key string) error {
	if _, err := os.Lstat(cert); err == nil {
		return exists(cert)
	}
	if err := CreatePair(key, p.Key, 0o600); err != nil {
		return err
	}
	if err := CreatePair(cert, p.Cert, 0o644); err != nil {
		return errors.Join(err, os.Remove(key))
	}
	return nil
}

// CreatePair writes a new file, and syncs it to disk. It is an error if the file exists.
func CreatePair(file string, data []byte, mode os.FileMode) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return exists(file)
	}
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return nil
}

func exists(file string) error {
	return fmt.Errorf("%s exists, and is not overwritten: choose another name, or move it away", file)
}
