package drill

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/drill"
	"github.com/spexio/spex/internal/text/termtext"
)

// checkServices asks the agents whether their services still run: one that came back after a fault may have ended since. It adds a line to
// the result for each that does not. The error is the answer "no" only if an agent has said so.
func checkServices(ctx context.Context, breaker drill.Breaker, found *drill.Deviations) (unknown error) {
	b, ok := breaker.(*agents)
	if !ok {
		return nil
	}
	var dead []string
	for _, name := range b.services {
		switch answer, err := b.call(ctx, name, http.MethodGet, "/v1/agent", nil); {
		case err != nil:
			unknown = fmt.Errorf("it is not known whether service %s runs at the end of the drill: %w", name, err)
		case answer.Now != "":
			unknown = fmt.Errorf("service %s still has the fault %s at the end of the drill: read the output of its agent", name, answer.Now)
		case answer.Trouble != "":
			dead = append(dead, name)
			found.Checked = append(found.Checked, fmt.Sprintf("SERVICE %s DOES NOT RUN ANY MORE: %s", name, termtext.Visible(answer.Trouble)))
		}
	}
	if len(dead) > 0 {
		return cli.AnswerNo("%s did not run at the end of the drill: %s", cli.Plural(len(dead), "service"), strings.Join(dead, ", "))
	}
	return unknown
}
