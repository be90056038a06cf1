package drill

import (
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

func TestMain(m *testing.M) {
	long.AtOnce(16)
	m.Run()
}
