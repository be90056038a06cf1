package model

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// headerLine matches a line of the header that has a key. One space after the colon does not belong
// to the value.
var headerLine = regexp.MustCompile(`(?i)^[\s\x{FEFF}]*(specification|learning mode|blanks that belong to names)\s*: ?(.*)$`)

const headerHint = "a model file begins with Specification: NAME, Learning mode: true or false, and a blank line"

// parseHeader splits a line of the header into its key, in lower case, and its value. The key is
// empty when the line has none.
func parseHeader(line string) (key, value string) {
	m := headerLine.FindStringSubmatch(line)
	if m == nil {
		return "", line
	}
	return strings.ToLower(m[1]), m[2]
}

// header reads lines until it has the specification's name and the learning mode. It reads a line
// without a key as the name or, if it has the name already, as the learning mode.
func (d *decoder) header() error {
	for named, moded := false, false; !named || !moded; {
		line, more, err := d.next()
		if err != nil {
			return err
		}
		key, value := parseHeader(line)
		switch {
		case trim(line) == "":
		case key == "specification" && named, key == "learning mode" && moded:
			return d.fail(line, "the header says this twice", "keep one of the lines")
		case key == "specification", key == "" && !named:
			if _, ok := parseLine(line); ok && key == "" {
				return d.fail(line, "the transitions begin before the header is complete", headerHint)
			}
			d.spec, d.specLine, named = strings.ReplaceAll(value, specPrefix, ""), d.line, true
		case key == "learning mode", key == "":
			if err := d.setLearning(line, value); err != nil {
				return err
			}
			moded = true
		default:
			if err := d.setBlanks(line, value); err != nil {
				return err
			}
		}
		if !more {
			return d.fail("", fmt.Sprintf("the file ends in line %d", d.line), headerHint)
		}
	}
	return nil
}

func (d *decoder) setLearning(line, value string) error {
	switch strings.ToLower(trim(value)) {
	case "true":
		d.learning = true
	case "false":
	default:
		if _, ok := parseLine(line); ok {
			return d.fail(line, "the transitions begin before the header is complete", headerHint)
		}
		return d.fail(line, "the learning mode is neither true nor false", headerHint)
	}
	return nil
}

func (d *decoder) setBlanks(line, value string) error {
	n, err := strconv.Atoi(trim(value))
	if err != nil || n < 0 || d.blanks != nil {
		return d.fail(line, "this must be one line with a number", "remove the line if no name begins or ends with a blank")
	}
	d.blanks, d.blanksLine = &n, d.line
	return nil
}

// lateHeader handles a line after the header that is not a transition. Before the first transition
// this may be a heading or the line about blanks; anything else is an error.
func (d *decoder) lateHeader(line string, first bool) error {
	switch key, value := parseHeader(line); {
	case first && strings.EqualFold(trim(line), "transitions:"): // files of the Elixir library have this heading
		return nil
	case strings.HasPrefix(key, "blanks") && first:
		return d.setBlanks(line, value)
	case key != "":
		return d.fail(line, "this line of the header comes after the header", "a file holds one model: put each model into its own file")
	}
	return d.fail(line, "this is not a transition", "write STATE --[ACTION]-> STATE, or nil --[__initialisation__]-> STATE")
}

// checkSpec checks the specification's name.
func (d *decoder) checkSpec(name string) error {
	if err := spec.CheckSpecName("the specification's name", name); err != nil {
		return d.failAt(d.specLine, d.spec, err.Error(), headerHint)
	}
	return nil
}
