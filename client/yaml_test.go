package client

import (
	"errors"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/spec"
)

// TestApplyYAMLNamesTheLine: ApplyYAML reports an error in the document before it sends a
// request.
func TestApplyYAMLNamesTheLine(t *testing.T) {
	cluster := exampleNet()
	defer cluster.stop()
	c, err := Dial(t.Context(), Options{Addresses: []string{"n1.example:7301"}, Dialer: cluster.dial})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = c.ApplyYAML(t.Context(), "order.yaml", []byte("name: order\nmodel: specified\n"))
	var place *spec.ParseError
	if !errors.As(err, &place) || !strings.HasPrefix(err.Error(), "order.yaml:2:") || place.Hint == "" {
		t.Errorf("got %v", err)
	}
}
