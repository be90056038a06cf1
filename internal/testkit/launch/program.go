package launch

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

const module = "github.com/spexio/spex"

// Program returns the path of a spex: given, unless that is empty. Otherwise it builds one with the build tags at path, which
// must be absolute. The working directory must be in the module of Spex, or in one that requires it.
func Program(ctx context.Context, given, path string, tags ...string) (string, error) {
	if given != "" {
		return given, nil
	}
	// Another module lacks the checksums of what the program imports, so the build runs in the module of Spex.
	var complaint strings.Builder
	list := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module)
	list.Stderr = &complaint
	root, err := list.Output()
	if err != nil {
		return "", fmt.Errorf("find the source of spex: %w\n%s", err, &complaint)
	}
	args := []string{"build", "-o", path}
	if len(tags) > 0 { // an empty -tags would override those in GOFLAGS
		args = append(args, "-tags", strings.Join(tags, ","))
	}
	build := exec.CommandContext(ctx, "go", append(args, "./cmd/spex")...)
	build.Dir = strings.TrimSpace(string(root))
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", path, err, out)
	}
	return path, nil
}

// Override returns a command line with other values for some options, since spex takes no option twice. changes has pairs of an option and
// its value. Options that args lacks are added.
func Override(args []string, changes ...string) []string {
	args = slices.Clone(args)
	for change := range slices.Chunk(changes, 2) {
		if i := slices.Index(args, change[0]); i >= 0 {
			args[i+1] = change[1]
		} else {
			args = append(args, change...)
		}
	}
	return args
}
