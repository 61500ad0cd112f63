# shellcheck shell=bash
# Bash reads this file before the agents redis and valkey (BASH_ENV). They take the password from the server's
# configuration with sed, and would keep the quotes and escapes that CONFIG REWRITE adds to it.
unset BASH_ENV
sed() {
    if [[ $* != *requirepass* ]]; then
        command sed "$@"
        return
    fi
    command sed "$@" | while IFS= read -r word || [[ $word ]]; do
        # shellcheck disable=SC2059  # a format has the same escapes as Redis
        [[ $word =~ ^\"(.*)\"$ ]] && printf -- "${BASH_REMATCH[1]//%/%%}\n" || printf '%s\n' "$word"
    done
}
