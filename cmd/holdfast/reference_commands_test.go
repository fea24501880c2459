package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

const anyHostName = "the host name"

func commandTree(t *testing.T) *kong.Node {
	env := &shell.Env{Context: t.Context(), Stdout: io.Discard, Stderr: io.Discard}
	p, err := newParser(&cli{}, env, anyHostName, func(int) {})
	if err != nil {
		t.Fatal(err)
	}
	return p.Model.Node
}

func TestReferenceConfiguration(t *testing.T) {
	t.Parallel()
	var rows strings.Builder
	for _, f := range childNamed(commandTree(t), "serve").Flags {
		rows.WriteString(flagRow(f, ""))
		if env := "HOLDFAST_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")); len(f.Envs) != 1 || f.Envs[0] != env {
			t.Errorf("--%s is %v in the environment, want %s", f.Name, f.Envs, env)
		}
	}
	page := openReference(t, "configuration.md")
	page.check("flags", markdownHead("Flag", "Default", "Meaning")+rows.String())
	page.check("metadata", metadataTable(t, page))
}

func TestReferenceCommands(t *testing.T) {
	t.Parallel()
	var index strings.Builder
	sections := &commandSections{firstUse: map[string]string{}}
	for _, command := range commandTree(t).Leaves(false) {
		sentence, _, _ := strings.Cut(command.Help, ". ")
		index.WriteString(markdownRow(commandLink(command), markdownText(strings.TrimSuffix(sentence, "."))))
		sections.addUsage(command)
		if command.Name == "serve" {
			sections.text.WriteString("\nIts flags are listed under [configuration](configuration.md#flags).\n")
		} else {
			sections.addFlags(command)
		}
	}
	openReference(t, "commands.md").check("commands", markdownHead("Command", "Purpose")+index.String()+sections.text.String())
}

type commandSections struct {
	text     strings.Builder
	firstUse map[string]string // from a table of flags to a link to the first command that has it
}

func (s *commandSections) addUsage(command *kong.Node) {
	usage := []string{commandPath(command)}
	var arguments strings.Builder
	for _, arg := range command.Positional {
		if !arg.Tag.Hidden {
			usage = append(usage, arg.Summary())
			arguments.WriteString(markdownRow(codeSpan(arg.Name), markdownText(arg.Help)))
		}
	}
	fmt.Fprintf(&s.text, "\n## %s\n\n`%s`\n\n%s\n", usage[0], strings.Join(usage, " "), markdownText(command.Help))
	if len(command.Aliases) > 0 {
		fmt.Fprintf(&s.text, "You can write %s for `%s`.\n", codeSpan(command.Aliases...), command.Name)
	}
	if command.Detail != "" {
		fmt.Fprintf(&s.text, "\n%s\n", command.Detail)
	}
	if arguments.Len() > 0 {
		fmt.Fprintf(&s.text, "\n%s%s", markdownHead("Argument", "Meaning"), arguments.String())
	}
}

// addFlags writes a table for each group of flags. A long group that several commands share is written once.
func (s *commandSections) addFlags(command *kong.Node) {
	titles, tables := []string{""}, map[string]string{}
	for _, f := range slices.Concat(command.AllFlags(false)...) {
		if f.Name == "help" {
			continue
		}
		var title, variables string
		if f.Group != nil {
			title = f.Group.Title
		}
		if !slices.Contains(titles, title) {
			titles = append(titles, title)
		}
		if len(f.Envs) > 0 {
			variables = " Variable: " + codeSpan(f.Envs...) + "."
		}
		tables[title] += flagRow(f, variables)
	}
	for _, title := range titles {
		rows := tables[title]
		if link := s.firstUse[rows]; link != "" && strings.Count(rows, "\n") > 10 {
			fmt.Fprintf(&s.text, "\n**%s:** the same flags as for %s.\n", title, link)
			continue
		}
		if title != "" {
			s.firstUse[rows] = commandLink(command)
			fmt.Fprintf(&s.text, "\n**%s**\n", title)
		}
		if rows != "" {
			fmt.Fprintf(&s.text, "\n%s%s", markdownHead("Flag", "Default", "Meaning"), rows)
		}
	}
}

func flagRow(f *kong.Flag, note string) string {
	names := []string{strings.TrimSpace("--" + f.Name + " " + f.PlaceHolder)}
	if f.IsSlice() && f.Tag.Sep == ',' {
		names[0] += ",…"
	}
	if f.Short != 0 {
		names = append(names, "-"+string(f.Short))
	}
	if f.Tag.Negatable != "" {
		names = append(names, "--no-"+f.Name)
	}
	for _, alias := range f.Aliases {
		names = append(names, "--"+alias)
	}
	value := codeSpan(f.Default)
	if f.Required {
		value = "required"
	} else if f.Default == anyHostName {
		value = anyHostName
	}
	return markdownRow(codeSpan(names...), value, markdownText(f.Help)+note)
}

func commandPath(command *kong.Node) string {
	if command.Parent == nil {
		return command.Name
	}
	return commandPath(command.Parent) + " " + command.Name
}

func commandLink(command *kong.Node) string {
	path := commandPath(command)
	return "[" + codeSpan(strings.TrimPrefix(path, "holdfast ")) + "](#" + strings.ReplaceAll(path, " ", "-") + ")"
}
