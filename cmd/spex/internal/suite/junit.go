package suite

import (
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spexio/spex/internal/text/steptext"
)

type junitSuite struct {
	XMLName  xml.Name    `xml:"testsuite"`
	Name     string      `xml:"name,attr"`
	Tests    int         `xml:"tests,attr"`
	Failures int         `xml:"failures,attr"`
	Skipped  int         `xml:"skipped,attr"`
	Cases    []junitCase `xml:"testcase"`
}

type junitCase struct {
	Class   string        `xml:"classname,attr"`
	Name    string        `xml:"name,attr"`
	Failure *junitMessage `xml:"failure"`
	Skipped *junitMessage `xml:"skipped"`
}

// junitMessage has its text twice, since some CI systems show the attribute and others the content.
type junitMessage struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// writeJUnit writes the file of --junit, with a test case for each finding. What neither passes nor fails is skipped.
func (o *Options) writeJUnit(result resultJSON) error {
	if o.junit == "" {
		return nil
	}
	findings := result.Findings
	if result.Status != 0 {
		findings = append(findings, findingJSON{Name: "the command succeeds", Text: fmt.Sprintf("exit status %d", result.Status), Fails: true})
	}
	suite := junitSuite{Name: "spex", Tests: len(findings)}
	for _, f := range findings {
		c := junitCase{Class: strings.TrimRight("spex."+f.Namespace+"."+f.Spec, "."), Name: steptext.Prose(f.Name)}
		message := steptext.Prose(f.Text)
		switch {
		case f.Fails:
			c.Failure = &junitMessage{message, message}
			suite.Failures++
		case f.Kind != kindChecked:
			c.Skipped = &junitMessage{message, message}
			suite.Skipped++
		}
		suite.Cases = append(suite.Cases, c)
	}
	text, err := xml.MarshalIndent(suite, "", "  ")
	if err == nil {
		err = os.MkdirAll(filepath.Dir(o.junit), 0o755)
	}
	if err == nil {
		err = os.WriteFile(o.junit, fmt.Appendf(nil, "%s%s\n", xml.Header, text), 0o644)
	}
	if err != nil {
		return fmt.Errorf("--junit: %w", err)
	}
	return nil
}
