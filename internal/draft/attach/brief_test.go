package attach

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/testkit/long"
)

func TestALimitFromAShortTimeHasAWarning(t *testing.T) {
	long.InGate(t)
	for _, due := range []bool{false, true} {
		for apart, warns := range map[time.Duration]bool{time.Second: true, time.Hour: false} {
			database, watched := prints(apart, due)
			database = withoutLastRow(database)
			for id := 200; id < 208; id++ { // a few old rows are no evidence
				age := time.Duration(id) * 24 * time.Hour
				database += fmt.Sprintf("+ %d done %s %s %[3]s\n", id, ago(age), ago(age-time.Second))
			}
			s := draftOf(t, database, watched)
			isInFile := strings.Contains(string(s.Text), "Warning:")
			isListed := len(s.Guard.BrieflyTimed) > 0
			if len(s.Guard.Untimed) > 0 || isInFile != warns || isListed != warns {
				t.Errorf("rows that are %s apart give %v, %v:\n%s", apart, s.Guard.Untimed, s.Guard.BrieflyTimed, s.Text)
			}
		}
	}
}
