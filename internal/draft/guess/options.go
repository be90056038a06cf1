package guess

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/text/wording"
)

// None is the value of an option for a table that has no such thing.
const None = "none"

// Options overrule guesses. The keys of the maps are tables, with or without their schemas; "" is the table of the workflow.
type Options struct {
	// Status and Time have a column. Amount has a column, a sum such as a+b, or a product such as a*b. In Status and Amount, a column
	// may be a member of a document, such as data.status.
	Status, Time, Amount map[string]string
	// Counts has the states in which a child's row counts for its parent, with commas between them.
	Counts map[string]string
	// History has a table.
	History map[string]string
	// Children has tables to take in, each with its columns that lead to the parent and commas between them, or with "".
	Children map[string]string
	// Without has tables to leave out.
	Without []string
}

// The flags of the options.
const (
	flagStatus, flagTime, flagAmount, flagCounts = "--status", "--time", "--amount", "--counts"
	flagHistory, flagChild, flagWithout          = "--history", "--child", "--without"
)

// choose finds the tables of the options, and checks their columns.
func (p *Plan) choose(root *schema.Table, o Options) error {
	without := map[string]string{}
	for _, name := range o.Without {
		without[name] = None
	}
	var mistakes []string
	for flag, values := range map[string]map[string]string{
		flagStatus: o.Status, flagTime: o.Time, flagAmount: o.Amount, flagCounts: o.Counts, flagHistory: o.History, flagChild: o.Children, flagWithout: without,
	} {
		p.chosen[flag] = map[*schema.Table]string{}
		given := map[*schema.Table]string{} // a table has several names
		for _, name := range slices.Sorted(maps.Keys(values)) {
			value := values[name]
			t, err := p.named(root, cmp.Or(name, root.String()))
			if first, twice := given[t]; err == nil && twice && first != value {
				err = fmt.Errorf("it is given twice for %s, as %q and as %q: give only one", t.Name, first, value)
			}
			given[t] = value
			if err == nil {
				value, err = p.chooseMembers(t, flag, value)
			}
			if err == nil {
				p.chosen[flag][t], err = value, p.checkChoice(root, flag, t, value)
			}
			if err != nil {
				mistakes = append(mistakes, flag+": "+err.Error())
			}
		}
	}
	if p.err != nil {
		return p.err
	}
	if len(mistakes) > 0 {
		return OptionError{errors.New(slices.Min(mistakes))}
	}
	return nil
}

// An OptionError says that an option does not fit the tables.
type OptionError struct{ error }

func (p *Plan) checkChoice(root *schema.Table, flag string, t *schema.Table, value string) error {
	columns := []string{value}
	switch {
	case t == root && slices.Contains([]string{flagCounts, flagChild, flagWithout, flagTime}, flag):
		return fmt.Errorf("name a child table, and not %s", root.Name)
	case value == None, flag == flagCounts && value != "", flag == flagChild && value == "":
		return nil
	case flag == flagCounts:
		return errors.New("name at least one state")
	case flag == flagHistory:
		_, err := p.named(root, value)
		return err
	case flag == flagAmount && strings.Contains(value, "+") && strings.Contains(value, "*"):
		return errors.New("write a sum or a product, and not both")
	case flag == flagChild:
		columns = strings.Split(value, ",")
	case flag == flagAmount:
		columns = parseAmount(value).columns
	}
	for _, name := range columns {
		switch c := t.Column(name); {
		case c == nil:
			return fmt.Errorf("%s has no column %q: %s", t.Name, name, hint(name, columnNames(t, func(schema.Column) bool { return true })))
		case isNumeric(*c):
		case flag == flagAmount, flag == flagTime && !isTime(*c), flag == flagStatus && c.Kind == schema.JSON:
			return fmt.Errorf("the column %s of %s has the type %s", name, t.Name, c.Type)
		}
	}
	return nil
}

// checkChosen refuses an option that has had no effect.
func (p *Plan) checkChosen() error {
	for _, t := range p.tables {
		n := p.nodeOf(t)
		for _, flag := range []string{flagChild, flagStatus, flagTime, flagAmount, flagCounts, flagHistory} {
			problem := ""
			switch value, ok := p.chosen[flag][t]; {
			case !ok || value == None:
			case n == nil && p.unreachable[t] != "":
				problem = fmt.Sprintf("%s cannot be guarded: %s", t.Name, p.unreachable[t])
			case n == nil && flag == flagChild:
				problem = fmt.Sprintf("no key of %s leads to a table of the workflow: %s", t.Name, p.howToLink(t))
			case n == nil, n.isBridge:
				problem = fmt.Sprintf("%s is no table of the workflow: add --child %[1]s", t.Name)
			case len(n.axes) == 0 && (flag == flagCounts || flag == flagHistory || flag == flagStatus):
				problem = fmt.Sprintf("%s needs a status column and a primary key for that", t.Name)
			case flag == flagHistory && len(n.histories) == 0:
				problem = fmt.Sprintf("%s has no column that leads to %s, or none with a state", value, t.Name)
			}
			if problem != "" {
				return OptionError{errors.New(flag + ": " + problem)}
			}
		}
	}
	return nil
}

// named prefers the schema of root.
func (p *Plan) named(root *schema.Table, name string) (*schema.Table, error) {
	name = strings.ReplaceAll(name, `"`, "")
	var names []string
	var found *schema.Table
	for _, t := range p.tables {
		names = append(names, t.Name)
		isPreferred := found == nil || t.Schema == root.Schema
		if t.String() == name || t.Name == name && isPreferred {
			found = t
		}
	}
	if found == nil {
		return nil, fmt.Errorf("there is no table %q beside %s: %s", name, root.Name, hint(name, names))
	}
	return found, nil
}

func hint(name string, known []string) string {
	if len(known) > 20 {
		return cmp.Or(wording.DidYouMean(name, known), "write its name as the database does")
	}
	return cmp.Or(wording.DidYouMean(name, known), "there are "+wording.List(known, "and"))
}

func columnNames(t *schema.Table, holds func(schema.Column) bool) (names []string) {
	for _, c := range t.Columns {
		if holds(c) {
			names = append(names, c.Name)
		}
	}
	return names
}
