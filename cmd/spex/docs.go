package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/sys/safefile"
)

func newDocsCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:    "docs DIR",
		Short:  "Write the reference of all commands as Markdown",
		Hidden: true,
		Args:   cli.ExactArgs("DIR"),
		RunE: func(_ *cobra.Command, args []string) error {
			return writeReference(a, args[0])
		},
	}
}

// writeReference writes one page per command into dir, and removes the pages of commands that no
// longer exist. The result depends only on the commands.
func writeReference(a *cli.App, dir string) error {
	pages, err := referencePages()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	old, err := filepath.Glob(filepath.Join(dir, "spex*.md"))
	if err != nil {
		return err
	}
	for _, path := range old {
		if _, keep := pages[filepath.Base(path)]; !keep {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	for name, page := range pages {
		if err := safefile.WriteFile(filepath.Join(dir, name), page, 0o644); err != nil {
			return err
		}
	}
	a.Notef("wrote %s to %s", cli.Plural(len(pages), "page"), dir)
	return nil
}

// referencePages renders the page of every visible command by file name.
func referencePages() (map[string][]byte, error) {
	pages := map[string][]byte{}
	// A fresh app: the pages must not depend on the flags of this run.
	root := newRootCommand(&cli.App{Env: func(string) string { return "" }})
	// The version differs from build to build, and cobra adds its own
	// completion command only when it executes.
	root.Version = ""
	root.InitDefaultCompletionCmd()
	var visit func(cmd *cobra.Command) error
	visit = func(cmd *cobra.Command) error {
		cmd.DisableAutoGenTag = true
		var page bytes.Buffer
		show := cli.HideConnecting(cmd, offline)
		err := doc.GenMarkdown(cmd, &page)
		if show(); err != nil {
			return fmt.Errorf("render %s: %w", cmd.CommandPath(), err)
		}
		pages[strings.ReplaceAll(cmd.CommandPath(), " ", "_")+".md"] = page.Bytes()
		for _, sub := range cmd.Commands() {
			if !sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
				continue
			}
			if err := visit(sub); err != nil {
				return err
			}
		}
		return nil
	}
	return pages, visit(root)
}
