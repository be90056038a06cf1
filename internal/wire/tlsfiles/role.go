package tlsfiles

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// CheckRole returns a check for Options, for a side whose own certificate must be accepted by others that
// have the same files: it has a name, comes from one of the authorities, and is for both sides of a
// connection. A certificate that has expired passes, since only time shows that.
func CheckRole(name string, now func() time.Time) func(*Set) error {
	return func(s *Set) error {
		if s.Certificate == nil || s.Pool == nil {
			return errors.New("a certificate, its private key and the authorities are needed, all three")
		}
		leaf := s.Certificate.Leaf
		if err := leaf.VerifyHostname(name); err != nil {
			return fmt.Errorf("%s: the %s lacks the DNS name %s, by which nodes know each other: 'spex cert node' makes such certificates",
				s.names.Cert, describe(leaf), name)
		}
		between := x509.NewCertPool()
		for _, der := range s.Certificate.Certificate[1:] {
			if c, err := x509.ParseCertificate(der); err == nil {
				between.AddCert(c)
			}
		}
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			_, err := leaf.Verify(x509.VerifyOptions{Roots: s.Pool, Intermediates: between, CurrentTime: now(), KeyUsages: []x509.ExtKeyUsage{usage}})
			var invalid x509.CertificateInvalidError
			if err == nil || errors.As(err, &invalid) && invalid.Reason == x509.Expired {
				continue
			}
			return fmt.Errorf("%s: the %s %s", s.names.Cert, describe(leaf), mistake(err, leaf, s.Authorities, s.names.CA, now()))
		}
		return nil
	}
}
