package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// completeCommand is the command that the scripts call with the words up to the cursor. It prints one candidate per
// line, with a tab before its description. Without candidates, the shell completes file names.
const completeCommand = "__complete"

const bashCompletion = `# Add to ~/.bashrc:  eval "$(holdfast completion bash)"
_holdfast() {
  local word rest
  COMPREPLY=()
  while read -r word rest; do
    [ -z "$word" ] || COMPREPLY+=("$word")
  done <<< "$(holdfast __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)"
}
complete -o default -F _holdfast holdfast`

const zshCompletion = `#compdef holdfast
# Add to ~/.zshrc, after compinit:  eval "$(holdfast completion zsh)"
_holdfast() {
  local -a found
  found=(${(f)"$(holdfast __complete "${(@)words[2,CURRENT]}" 2>/dev/null)"})
  found=(${found/$'\t'/:})
  if (( $#found )); then _describe holdfast found; else _files; fi
}
if [[ $funcstack[1] == _holdfast ]]; then _holdfast; else compdef _holdfast holdfast; fi`

const fishCompletion = `# Install with:  holdfast completion fish > ~/.config/fish/completions/holdfast.fish
function __holdfast_complete
  set -l words (commandline -opc)
  set -l current (commandline -ct)
  set -e words[1]
  holdfast __complete $words "$current" 2>/dev/null | string match -e ''; or __fish_complete_path "$current"
end
complete -c holdfast -f -a '(__holdfast_complete)'`

// Run prints the script of a shell.
func (c *completionCmd) Run(env *shell.Env) error {
	scripts := map[string]string{"bash": bashCompletion, "zsh": zshCompletion, "fish": fishCompletion}
	_, err := fmt.Fprintln(env.Stdout, scripts[c.Shell])
	return err
}

// printCompletions prints the commands, flags or fixed values that begin with the last of the words.
func printCompletions(env *shell.Env, command *kong.Node, words []string) {
	current, needsValue := words[len(words)-1], false
	for _, word := range words[:len(words)-1] {
		child := slices.IndexFunc(command.Children, func(c *kong.Node) bool { return c.Name == word })
		switch {
		case needsValue:
			needsValue = word == "=" // bash makes it a word of its own
		case child >= 0:
			command = command.Children[child]
		default:
			needsValue = slices.ContainsFunc(command.Flags, func(f *kong.Flag) bool {
				return !f.IsBool() && (word == "--"+f.Name || word == "-"+string(f.Short))
			})
		}
	}
	offer := func(word, help string) {
		if strings.HasPrefix(word, current) {
			sentence, _, _ := strings.Cut(help, ". ")
			env.Line("%s\t%s", word, strings.TrimSuffix(sentence, "."))
		}
	}
	switch {
	case needsValue:
	case strings.HasPrefix(current, "-"):
		for _, f := range slices.Concat(command.AllFlags(true)...) {
			offer("--"+f.Name, f.Help)
		}
	case len(command.Positional) > 0 && command.Positional[0].Enum != "":
		for _, value := range command.Positional[0].EnumSlice() {
			offer(value, "")
		}
	default:
		for _, child := range command.Children {
			offer(child.Name, child.Help)
		}
	}
}
