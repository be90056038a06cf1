package main

import (
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func TestAdviceKeepsTheRuleOnceAllInstancesAreGone(t *testing.T) {
	s := rollingShop{t, newShell(startServer(t))}
	s.with("transitions: [[new, drop, new]]\nrules: [{name: once, action: drop, require: count.drop == 0}]").says(cli.ExitOK, "spec apply -")
	instances := []string{"a", "b"}
	for _, instance := range instances {
		s.takes(instance, "init", "drop", "!drop")
	}
	id := deviationIDs.FindString(s.sh.mustRun(t, cli.ExitOK, "deviations"))
	for _, instance := range instances {
		if text := s.sh.mustRun(t, cli.ExitOK, "deviations", id); strings.Contains(text, "purge") {
			t.Errorf("%s still exists:\n%s", instance, text)
		}
		s.says(cli.ExitOK, "instance delete "+instance)
	}
	s.says(cli.ExitOK, "deviations "+id, "has caused it: spex deviations mark fixed "+id+" if the rule is wrong")
}
