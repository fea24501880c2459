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
	firstUse map[string]string // from a flag's row, or a group of them, to a link to the first command that has it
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

// addFlags writes the flags of a command by group. A group that an earlier command has too becomes a link to that command.
func (s *commandSections) addFlags(command *kong.Node) {
	titles, groups := []string{""}, map[string][]*kong.Flag{}
	for _, f := range slices.Concat(command.AllFlags(false)...) {
		if f.Name == "help" {
			continue
		}
		var title string
		if f.Group != nil {
			title = f.Group.Title
		}
		if !slices.Contains(titles, title) {
			titles = append(titles, title)
		}
		groups[title] = append(groups[title], f)
	}
	for _, title := range titles {
		if title != "" {
			group := title
			for _, f := range groups[title] {
				group += commandFlagRow(f)
			}
			if link := s.firstUse[group]; link != "" {
				fmt.Fprintf(&s.text, "\n**%s:** as for %s.\n", title, link)
				continue
			}
			s.firstUse[group] = commandLink(command)
			fmt.Fprintf(&s.text, "\n**%s**\n", title)
		}
		s.addGroup(command, groups[title])
	}
}

// addGroup writes a table of the flags that are new. It only names the others, with a link to the command that has their row.
func (s *commandSections) addGroup(command *kong.Node, flags []*kong.Flag) {
	var rows strings.Builder
	var links []string
	repeated := map[string][]string{}
	for _, f := range flags {
		row := commandFlagRow(f)
		link := s.firstUse[row]
		if link == "" {
			s.firstUse[row] = commandLink(command)
			rows.WriteString(row)
			continue
		}
		if repeated[link] == nil {
			links = append(links, link)
		}
		repeated[link] = append(repeated[link], "--"+f.Name)
	}
	if rows.Len() > 0 {
		fmt.Fprintf(&s.text, "\n%s%s", markdownHead("Flag", "Default", "Meaning"), rows.String())
	}
	if len(links) > 0 {
		s.text.WriteString("\n")
	}
	for _, link := range links {
		fmt.Fprintf(&s.text, "As for %s: %s.\n", link, codeSpan(repeated[link]...))
	}
}

func commandFlagRow(f *kong.Flag) string {
	if len(f.Envs) == 0 {
		return flagRow(f, "")
	}
	return flagRow(f, " Variable: "+codeSpan(f.Envs...)+".")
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
