package postgres

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// NotReady is the error of a database that has failed the checks.
type NotReady struct {
	// Problems are sentences. The steps solve them all, unless NeedsPerson is set.
	Problems    []string
	NeedsPerson bool
	// SQL is a script with its comments, or "". Costs has a line for each table to which it gives REPLICA IDENTITY FULL.
	SQL   string
	Costs []string

	database string
	// who may run the SQL, and psql is the command that connects as such a role.
	who, psql string
	settings  []setting
	// role is the one to connect as from now on, or "". export is the command that does so.
	role, export string
}

// notReady returns the error for some findings.
func (p *preparation) notReady(f *findings) *NotReady {
	database := p.found.Database
	e := &NotReady{Problems: f.problems, NeedsPerson: f.needsPerson, SQL: p.text(), Costs: p.costs, database: database, who: p.who(), settings: p.settings}
	e.psql = `psql "$` + p.URLEnv + `"`
	if !p.found.Superuser {
		e.psql = "psql " + shellQuoted(p.urlFor("ADMIN", database))
	}
	if name := p.after.role.Name; p.role && name != p.found.Role {
		e.role = name
		e.export = "export " + p.URLEnv + "=" + shellQuoted(p.urlFor(name+":PASSWORD", database))
	}
	return e
}

func shellQuoted(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// Steps returns the lines that tell a person what to do, or nil. file is the word of a shell for the file with the SQL, or "" if the
// SQL follows the lines.
func (e *NotReady) Steps(file string) []string {
	var lines []string
	count := 0
	step := func(text string, commands ...string) {
		count++
		lines = append(lines, fmt.Sprintf("%d. %s", count, text))
		for _, command := range commands {
			lines = append(lines, "     "+command)
		}
	}
	if len(e.settings) > 0 {
		var commands []string
		for _, s := range e.settings {
			commands = append(commands, e.psql+" -c "+shellQuoted(alterSystem(s.name, s.value)))
		}
		step("Have a superuser run this, and restart PostgreSQL:", commands...)
	}
	if e.SQL != "" && file == "" {
		step(fmt.Sprintf("Have %s read and run the SQL below.", e.who))
	} else if e.SQL != "" {
		step(fmt.Sprintf("Have %s read and run the SQL. It runs whole or not at all, and says how to undo it:", e.who), e.psql+" -v ON_ERROR_STOP=1 -f "+file)
	}
	if e.role != "" {
		step(fmt.Sprintf("Give role %s a password, let it in if pg_hba.conf lists roles, and use it for Spex alone:", e.role),
			e.psql+` -c '\password `+strings.ReplaceAll(e.role, "'", `'\''`)+"'", e.export)
	}
	if count == 0 {
		return nil
	}
	step("Repeat this command.")
	heading := "Spex itself changes nothing there. Do this:"
	if slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, "://ADMIN@") }) {
		heading = "Spex itself changes nothing there. Do this, with the name of an administrator's role for ADMIN:"
	}
	return append([]string{heading}, lines...)
}

// Error has a line for each problem and step, and ends with the SQL.
func (e *NotReady) Error() string { return errors.Join(e.Unwrap()...).Error() }

// Unwrap returns the lines, since the command line escapes all other line breaks.
func (e *NotReady) Unwrap() []error {
	lines := []error{fmt.Errorf("database %q is not ready", e.database)}
	for _, problem := range e.Problems {
		lines = append(lines, errors.New("  - "+problem))
	}
	for _, line := range e.Steps("") {
		lines = append(lines, errors.New(line))
	}
	if e.SQL != "" {
		for line := range strings.SplitSeq("\n"+e.SQL, "\n") {
			lines = append(lines, errors.New(line))
		}
	}
	return lines
}
