package cli

import (
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spexio/spex/internal/text/steptext"
)

// This file writes the results of checks as JUnit XML, which CI systems show beside those of tests.

// JUnitResult is what became of a JUnitCase.
type JUnitResult int

// The results.
const (
	JUnitPassed JUnitResult = iota
	JUnitFailed
	JUnitSkipped
)

// JUnitCase is one check.
type JUnitCase struct {
	Class, Name string
	Result      JUnitResult
	// Message says why the case has not passed.
	Message string
}

type suiteXML struct {
	XMLName  xml.Name  `xml:"testsuite"`
	Name     string    `xml:"name,attr"`
	Tests    int       `xml:"tests,attr"`
	Failures int       `xml:"failures,attr"`
	Skipped  int       `xml:"skipped,attr"`
	Cases    []caseXML `xml:"testcase"`
}

type caseXML struct {
	Class   string      `xml:"classname,attr"`
	Name    string      `xml:"name,attr"`
	Failure *messageXML `xml:"failure"`
	Skipped *messageXML `xml:"skipped"`
}

// messageXML has its text twice, since some CI systems show the attribute and others the content.
type messageXML struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// WriteJUnit writes the file of the flag --junit, and creates its directory. It does nothing if the path is empty.
func WriteJUnit(path string, cases []JUnitCase) error {
	if path == "" {
		return nil
	}
	suite := suiteXML{Name: "spex", Tests: len(cases)}
	for _, c := range cases {
		one := caseXML{Class: c.Class, Name: steptext.Prose(c.Name)}
		message := steptext.Prose(c.Message)
		switch c.Result {
		case JUnitFailed:
			one.Failure = &messageXML{message, message}
			suite.Failures++
		case JUnitSkipped:
			one.Skipped = &messageXML{message, message}
			suite.Skipped++
		}
		suite.Cases = append(suite.Cases, one)
	}
	text, err := xml.MarshalIndent(suite, "", "  ")
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o755)
	}
	if err == nil {
		err = os.WriteFile(path, fmt.Appendf(nil, "%s%s\n", xml.Header, text), 0o644)
	}
	if err != nil {
		return fmt.Errorf("--junit: %w", err)
	}
	return nil
}
