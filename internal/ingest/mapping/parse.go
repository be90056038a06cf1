package mapping

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/quantity"
	"github.com/spexio/spex/internal/text/textin"
)

// MaxBytes bounds a mapping file.
const MaxBytes = 1 << 20

var (
	mappingKeys = []string{"name", "source", "keys", "steps", "unknown", "on_delete", "on_bad_record", "time_zone", "time_format", "decimal_mark", "clock_skew", "delay", "revision", "paused"}
	stepKeys    = []string{"spec", "table", "when", "once", "each", "id", "state", "action", "from", "begins", "time", "since", "event_id", "position", "after", "data", "meta", "opening", "parent", "on_delete", "undo", "ignore", "forget_in", "at_commit", keyService, keyRelease, keyReplica, keyTrace}
	validName   = regexp.MustCompile(`^[a-z0-9_-]{1,48}$`)
)

// Parse reads a mapping. What is wrong with it is a *spec.ParseError, which names file.
func Parse(file string, text []byte) (*Mapping, error) {
	p := parser{file: file}
	if len(text) > MaxBytes {
		return nil, p.fail(&yaml.Node{}, fmt.Sprintf("the file is larger than %d bytes", MaxBytes), "is it a mapping?")
	}
	in, err := textin.NewReader(bytes.NewReader(text))
	if err == nil {
		text, err = io.ReadAll(in)
	}
	if err != nil {
		return nil, p.fail(&yaml.Node{}, err.Error(), "")
	}
	p.lines = strings.Split(string(text), "\n")
	var document, second yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	if err := decoder.Decode(&document); err == io.EOF {
		return nil, p.fail(&document, "the file is empty", "a mapping has name, source and steps")
	} else if err != nil {
		return nil, p.library(&yaml.Node{}, err, "this is not well-formed YAML; "+syntaxHint(text))
	}
	if err := decoder.Decode(&second); err != io.EOF && (err != nil || second.Content[0].Tag != "!!null") {
		return nil, p.fail(&second, "the file has a second document", "give each mapping a file and a process of its own")
	}
	return p.mapping(document.Content[0])
}

var tabIndent = regexp.MustCompile(`(?m)^ *\t`)

// syntaxHint names the likely cause of an error in the YAML.
func syntaxHint(text []byte) string {
	switch {
	case tabIndent.Match(text):
		return "indent with spaces, not with tabs"
	case bytes.ContainsRune(text, '\u00a0'):
		return "replace the no-break spaces, which come with copied text"
	case bytes.Contains(text, []byte("```")):
		return "remove the lines with ```"
	}
	return `check the indentation, and put single quotes around an expression that has ": " or " #", begins with ! or ", or stands in braces`
}

func (p parser) mapping(root *yaml.Node) (*Mapping, error) {
	m := &Mapping{Unknown: Adopt, ClockSkew: defaultClockSkew, Delay: defaultDelay}
	var keys, steps *yaml.Node // they are read last, since they name the tables of the source
	err := p.entries("a mapping", root, mappingKeys, func(key, value *yaml.Node) (err error) {
		var word string
		switch key.Value {
		case "name":
			if m.Name, err = p.text("name", value); err == nil && !validName.MatchString(m.Name) {
				err = p.fail(value, fmt.Sprintf("the name %q is not valid", m.Name), "use 1 to 48 of a-z, 0-9, _ and -")
			}
		case "source":
			m.sourceAt = p.place(key)
			err = p.source(value, &m.Source)
		case "keys":
			keys = value
		case "steps":
			steps = value
		case "unknown":
			word, err = p.oneOf("unknown", value, string(Adopt), string(Skip), string(Hold))
			m.Unknown, m.asksToAdopt = Unknown(word), word == string(Adopt)
		case "on_delete":
			m.onDeleteAt = p.place(key)
			m.OnDelete, err = p.onDelete(value)
		case "revision":
			m.Revision, err = p.text("revision", value)
		case "paused":
			word, err = p.oneOf("paused", value, "true", "false")
			m.Paused = word == "true"
		case "delay":
			m.Delay, err = p.duration("delay", value, "write how long a record may take to reach the source, like 30s")
		case "clock_skew":
			m.ClockSkew, err = p.clockSkew(value)
		case "on_bad_record":
			word, err = p.oneOf("on_bad_record", value, "skip", "stop")
			m.StopOnBadRecord = word == "stop"
		case "time_zone":
			m.notation.TimeZone, err = setting(p, key.Value, value, eventlog.ParseZone)
		case "time_format":
			m.notation.TimeFormat, err = setting(p, key.Value, value, eventlog.ParseTimeFormat)
		case "decimal_mark":
			m.notation.DecimalMark, err = setting(p, key.Value, value, quantity.ParseMark)
		}
		return err
	})
	if err == nil && keys != nil {
		m.Keys, err = p.keys(m, keys)
	}
	if err == nil && steps != nil {
		m.Steps, err = p.steps(m, steps)
	}
	switch {
	case err != nil:
		return nil, err
	case m.Name == "":
		return nil, p.fail(root, "name is missing", "Spex remembers under this name what it has read")
	case m.Source == Source{}:
		return nil, p.fail(root, "source is missing", "for example, source: {jsonl: {file: events.jsonl}}")
	case m.Steps == nil:
		return nil, p.fail(root, "steps is missing", stepsExample)
	}
	if err := p.checkFacts(m); err != nil {
		return nil, err
	}
	for i, s := range m.allSteps() {
		s.number = i
	}
	m.findVocabularies()
	m.Checksum = checksum(root)
	return m, nil
}

// setting reads a text by the function that also reads it as a flag.
func setting[T any](p parser, what string, n *yaml.Node, parse func(string) (T, error)) (v T, err error) {
	text, err := p.text(what, n)
	if err != nil {
		return v, err
	}
	if v, err = parse(text); err != nil {
		return v, p.fail(n, what+": "+err.Error(), "")
	}
	return v, nil
}

const stepsExample = "for example, steps: [{spec: job, id: e.id, state: e.status}]"

func (p parser) source(n *yaml.Node, into *Source) error {
	if err := p.decode("source", n, into); err != nil {
		return err
	}
	if n = target(n); len(n.Content) != 2 {
		return p.fail(n, "source must name one source", "give each source a mapping of its own")
	} else if *into == (Source{}) {
		return p.fail(n.Content[0], n.Content[0].Value+" has no settings", "indent them below it")
	}
	return nil
}

func (p parser) onDelete(n *yaml.Node) (d OnDelete, err error) {
	if target(n).Kind != yaml.MappingNode {
		word, err := p.oneOf("on_delete", n, "forget", "skip")
		return OnDelete{Skip: word == "skip"}, err
	}
	err = p.entries("on_delete", n, []string{"action", "state"}, func(key, value *yaml.Node) (err error) {
		if key.Value == "action" {
			d.Action, err = p.name("action", value, spec.CheckAction)
		} else {
			d.State, err = p.name("state", value, spec.CheckState)
		}
		return err
	})
	if err == nil && d == (OnDelete{}) {
		err = p.fail(n, "on_delete has neither action nor state", "for example, {action: delete}")
	}
	return d, err
}

func (p parser) steps(m *Mapping, n *yaml.Node) (steps []*Step, err error) {
	if n = target(n); n.Kind != yaml.SequenceNode || len(n.Content) == 0 {
		return nil, p.fail(n, "steps must be a list with at least one step", stepsExample)
	} else if len(n.Content) > MaxSteps {
		return nil, p.fail(n, fmt.Sprintf("steps has %d elements, the limit is %d", len(n.Content), MaxSteps), "let an expression choose the action")
	}
	for _, element := range n.Content {
		s, err := p.step(m, element)
		if err != nil {
			return nil, err
		}
		steps = append(steps, s)
	}
	for _, s := range steps {
		s.role = s.roleAmong(steps)
	}
	return steps, nil
}

func (p parser) step(m *Mapping, n *yaml.Node) (*Step, error) {
	s := &Step{Place: p.place(n)}
	p.hasItem = hasKey(n, "each")
	texts := map[string]**expression{
		"id": &s.id, "state": &s.state, "action": &s.action, "from": &s.from, "time": &s.time, "event_id": &s.eventID, "position": &s.position,
		"since": &s.since,
	}
	err := p.entries("a step", n, stepKeys, func(key, value *yaml.Node) (err error) {
		switch k := key.Value; k {
		case "spec":
			s.Spec, err = p.name(k, value, spec.CheckSpecName)
		case "table":
			var named origin
			if s.Table, err = p.text(k, value); err == nil {
				named, err = p.table(m, value, s.Table)
			}
			s.Table, s.schema, s.tied = named.table, named.schema, true
		case "undo":
			s.undo, err = p.name(k, value, spec.CheckAction)
		case "ignore":
			s.ignore, err = p.ignore(value)
		case "forget_in":
			s.forgetIn, err = p.list(k, value, "name the states in which a row may be deleted, as in forget_in: [shipped, cancelled]")
		case "at_commit":
			s.atCommit, err = p.name(k, value, spec.CheckAction)
		case "opening", "parent": // facts reads them
		case "on_delete":
			s.onDelete, s.onDeleteAt = new(OnDelete), p.place(key)
			*s.onDelete, err = p.onDelete(value)
		case "when", "once":
			s.once = s.once || k == "once"
			s.when, err = p.expression(k, "", value, expr.Condition)
		case "each":
			s.each, err = p.expression(k, "", value, expr.List)
		case "begins":
			s.begins, err = p.expression(k, "", value, expr.Condition)
		case "after":
			s.after, err = p.expression(k, "", value, expr.Texts)
		case "data":
			s.data, err = p.expressions(k, value, spec.MaxDataFields)
		case keyService, keyRelease, keyReplica, keyTrace:
			var x *expression
			x, err = p.expression(k, "", value, expr.Text)
			s.provenance = append(s.provenance, x)
		case "meta":
			s.meta, err = p.expressions(k, value, spec.MaxMetaKeys)
		default:
			if *texts[k], err = p.expression(k, "", value, expr.Text); err == nil {
				(*texts[k]).step = s
			}
		}
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case s.Spec == "":
		return nil, p.fail(n, "the step has no spec", "name its specification")
	case s.id == nil:
		return nil, p.fail(n, "the step has no id", "name the field that identifies the instance, such as id: e.id")
	case s.state == nil && s.action == nil:
		return nil, p.fail(n, "the step has neither state nor action", "for example, state: e.status")
	case s.undo != "" && (!s.once || s.onDelete != nil):
		return nil, p.fail(n, "undo is for a step with once, and without on_delete", "it also covers the deletion of the row")
	case s.since != nil && s.state == nil:
		return nil, p.fail(n, "since is for a step with state", "it says since when an existing row has had its state")
	case s.ignore != nil && s.when == nil:
		return nil, p.fail(n, "ignore is for a step with when or once", "it names the values that the condition leaves out on purpose")
	case s.forgetIn != nil && (s.state == nil || *cmp.Or(s.onDelete, &m.OnDelete) != OnDelete{}):
		return nil, p.fail(n, "forget_in is for a step with state, whose deleted rows are forgotten", "leave out forget_in or on_delete")
	case !s.tied && s.when != nil:
		s.Table = s.when.Requires("source", "table")
	}
	if err := p.follow(m, s); err != nil {
		return nil, err
	}
	if err := p.checkEach(m, s, n); err != nil {
		return nil, err
	}
	if err := p.atCommit(m, s, n); err != nil {
		return nil, err
	}
	return s, p.facts(m, s, n)
}

func (p parser) expressions(key string, n *yaml.Node, limit int) (list []*expression, err error) {
	err = p.entries(key, n, nil, func(name, value *yaml.Node) error {
		if len(list) == limit {
			return p.fail(name, fmt.Sprintf("%s has more than %d fields", key, limit), "keep only those that you need")
		}
		if _, err := p.name("a field of "+key, name, spec.CheckIdentifier); err != nil {
			return err
		}
		x, err := p.expression(key, name.Value, value, expr.Text)
		list = append(list, x)
		return err
	})
	return list, err
}

func (p parser) expression(key, name string, n *yaml.Node, want expr.Result) (*expression, error) {
	x := &expression{key: key, name: name, place: p.place(n)}
	if t := target(n); p.tagged(t) || t.Kind == yaml.SequenceNode {
		return nil, p.fail(n, x.label()+" is no text for YAML", "put single quotes around an expression that begins with ! or [")
	}
	source, err := p.text(x.label(), n)
	if err != nil {
		return nil, err
	}
	compile := expr.Compile
	if p.hasItem && want != expr.List {
		compile = expr.CompileWithItem
	}
	x.Expr, err = compile(source, want)
	if refused, ok := errors.AsType[*expr.CompileError](err); ok {
		return nil, p.fail(n, x.label()+": "+refused.Problem, refused.Hint)
	}
	return x, err
}

// defaultDelay allows for the buffers of loggers and for clocks that differ a little.
const defaultDelay = 5 * time.Second

// duration reads a duration as specifications write it. It may also be 0.
func (p parser) duration(what string, n *yaml.Node, hint string) (time.Duration, error) {
	text, err := p.text(what, n)
	if d, bad := time.ParseDuration(text); err != nil || bad == nil && d == 0 {
		return 0, err
	}
	d, err := spec.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, p.fail(n, fmt.Sprintf("%s is %.40q, which is no duration", what, text), hint)
	}
	return d, nil
}
