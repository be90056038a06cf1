package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// readExceptions returns the names in a file of exceptions.
func readExceptions(file string) ([]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var names []string
	for i, line := range strings.Split(string(text), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		name, reason, _ := strings.Cut(line, ":")
		if strings.TrimSpace(reason) == "" {
			return nil, fmt.Errorf(`%s:%d: the exception has no reason: write "name: reason"`, file, i+1)
		}
		names = append(names, name)
	}
	return names, nil
}

// check compiles a file of uses against the module in dir. Exactly the exceptions must fail.
func check(dir, file string, exceptions []string, out io.Writer) error {
	source, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	uses := strings.Count(string(source), marker)
	if uses == 0 {
		return fmt.Errorf("%s has no uses: generate it again", file)
	}
	failed, err := compile(dir, file, strings.Split(string(source), "\n"))
	if err != nil {
		return err
	}
	var problems []error
	for _, name := range slices.Sorted(maps.Keys(failed)) {
		if !slices.Contains(exceptions, name) {
			problems = append(problems, fmt.Errorf("%s: %s", name, failed[name]))
		}
	}
	for _, name := range exceptions {
		if failed[name] == "" {
			problems = append(problems, fmt.Errorf("%s: no such use fails: remove the exception", name))
		}
	}
	if len(problems) > 0 {
		return errors.Join(problems...)
	}
	_, err = fmt.Fprintf(out, "%d uses compile, %d are exceptions\n", uses-len(failed), len(failed))
	return err
}

// compile returns a message of the compiler for each use that fails. Any other failure of the build, such as
// a missing package, is an error: then the uses were not all looked at.
func compile(dir, file string, lines []string) (map[string]string, error) {
	file, err := filepath.Abs(file)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("go", "build", "-gcflags=-e", file) // -e: do not stop after ten errors
	cmd.Dir = dir
	output, err := cmd.CombinedOutput()
	if err == nil {
		return nil, nil
	}
	err = fmt.Errorf("go build: %w\n%s", err, output)
	// The compiler leaves out the column far to the right of a line.
	diagnostic := regexp.MustCompile(`(?m)^(?:\S.*[/\\])?` + regexp.QuoteMeta(filepath.Base(file)) + `:(\d+)(?::\d+)?: (.+)`)
	failed := map[string]string{}
	for _, m := range diagnostic.FindAllStringSubmatch(string(output), -1) {
		n, _ := strconv.Atoi(m[1])
		if n < 1 || n > len(lines) {
			return nil, err
		}
		_, name, ok := strings.Cut(lines[n-1], marker)
		if !ok {
			return nil, err
		}
		failed[name] = m[2]
	}
	if len(failed) == 0 {
		return nil, err
	}
	return failed, nil
}
