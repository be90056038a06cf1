package backup

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// findCredentials returns the keys in the environment, or else those in a file, or else with iam those of the machine's role.
func findCredentials(a *cli.App, target string, iam bool) (*credentials.Credentials, error) {
	keys := credentials.NewChainCredentials([]credentials.Provider{
		&credentials.Static{Value: credentials.Value{
			AccessKeyID: a.Env("AWS_ACCESS_KEY_ID"), SecretAccessKey: a.Env("AWS_SECRET_ACCESS_KEY"),
			SessionToken: a.Env("AWS_SESSION_TOKEN"), SignerType: credentials.SignatureV4,
		}},
		&credentials.FileAWSCredentials{Filename: a.Env("AWS_SHARED_CREDENTIALS_FILE"), Profile: a.Env("AWS_PROFILE")},
	})
	v, err := keys.GetWithContext(&credentials.CredContext{Client: &http.Client{Timeout: s3Silence}})
	if err == nil && v.AccessKeyID != "" {
		return keys, nil
	}
	const setKeys = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE and ~/.aws/credentials"
	if !iam {
		return nil, fmt.Errorf("there are no credentials for %s: %s, or use --s3-iam if this machine has a role", target, setKeys)
	}
	ofRole := credentials.New(newRole()) // a chain would drop the role's error, also at a renewal
	if _, err := ofRole.GetWithContext(&credentials.CredContext{}); err != nil {
		return nil, fmt.Errorf("there are no credentials for %s: %w; mend that, or %s", target, err, setKeys)
	}
	return ofRole, nil
}

// A role gets the machine's credentials, or says why there are none. credentials.Credentials calls it from one goroutine at a time.
type role struct {
	credentials.IAM
	// status is the HTTP status with which the last request for credentials was answered, or 0. The errors of IAM have it only as text.
	status int
}

func newRole() *role {
	r := &role{}
	r.Client = &http.Client{Timeout: s3Silence, Transport: r}
	return r
}

// RoundTrip sends a request for credentials.
func (r *role) RoundTrip(req *http.Request) (*http.Response, error) {
	r.status = 0
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err == nil {
		r.status = resp.StatusCode
	}
	return resp, err
}

// RetrieveWithCredContext asks for credentials.
func (r *role) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	r.status = 0
	v, err := r.IAM.RetrieveWithCredContext(cc)
	switch {
	case err == nil && v.AccessKeyID != "":
		return v, nil
	case err == nil:
		return v, errors.New("the machine's role gave no key")
	case r.status == http.StatusNotFound:
		return v, fmt.Errorf("the machine has no role: %w", err)
	case r.status >= http.StatusBadRequest:
		return v, fmt.Errorf("the machine's role was refused with status %d: %w", r.status, err)
	}
	return v, fmt.Errorf("the machine has no role, or its role does not work: %w", err)
}
