package client

import (
	"context"

	"github.com/spexio/spex/internal/spec"
)

// ApplyYAML stores the specification of a YAML document, as ApplySpecification does. Programs
// call it when they start: a specification that has not changed stays as it is. file is the name of
// the document in errors. An error also names the faulty line and how to fix it. Only the server checks
// the expressions of rules, and names the rule in place of the line.
func (c *Client) ApplyYAML(ctx context.Context, file string, data []byte) (*Applied, error) {
	return applyYAML(ctx, c, file, data)
}

func (m *inProcess) ApplyYAML(ctx context.Context, file string, data []byte) (*Applied, error) {
	return applyYAML(ctx, m, file, data)
}

// ApplyYAMLAsync is ApplyYAML without waiting for a server. The client applies the document
// before it begins the next instance of its specification, once a server is available.
// ApplyYAMLAsync returns errors in the document at once, except for those in the expressions of
// rules: run 'spex spec lint' to find these early.
func (c *Client) ApplyYAMLAsync(file string, data []byte) error {
	s, err := spec.Parse(file, data)
	if err == nil {
		c.versions.applyLater(s.Request())
	}
	return err
}

// ApplyYAMLAsync applies the document at once: in this process there is no server to wait for.
func (m *inProcess) ApplyYAMLAsync(file string, data []byte) error {
	_, err := m.ApplyYAML(context.Background(), file, data)
	return err
}

func applyYAML(ctx context.Context, m Manager, file string, data []byte) (*Applied, error) {
	s, err := spec.Parse(file, data)
	if err != nil {
		return nil, err
	}
	return m.ApplySpecification(ctx, s.Request())
}
