# shellcheck shell=bash
# Bash reads this file before the agent mariadb (BASH_ENV). The agent passes the password and its statements to
# the client as arguments, which every user can see. The arguments of a function stay inside the shell.
unset BASH_ENV

# A password in an option file outranks MYSQL_PWD. Only root, which logs in through unix_socket, can bear that.
aisexec_run_client() {
    if [[ " $* " != *" --user=root "* ]]; then
        command "$@"
        return
    fi
    local words=() statements=() password=${MYSQL_PWD-}
    while (($#)); do
        case $1 in
            --password=?*) password=${1#*=} ;;
            -e) statements+=("$2") && shift ;;
            *) words+=("$1") ;;
        esac
        shift
    done
    if ((${#statements[@]})); then
        printf '%s\n' "${statements[@]}" | MYSQL_PWD=$password command "${words[@]}"
    else
        MYSQL_PWD=$password command "${words[@]}"
    fi
}

for aisexec_client in mysql mariadb "${OCF_RESKEY_client_binary-}"; do
    if [[ $aisexec_client =~ ^[[:alpha:]/][[:alnum:]_./-]*$ ]]; then
        eval "$aisexec_client() { aisexec_run_client $aisexec_client \"\$@\"; }"
    fi
done
unset aisexec_client
