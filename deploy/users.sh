#!/bin/sh
# Gives servers the Redis users of leasehold.acl, and switches the user `default` off. The passwords are in ~/leasehold-users.
#
# usage: users.sh --print
#   Prints the aclfile for a server that has not started yet. It contains only hashes.
#
# usage: users.sh [--no-save] [options of redis-cli]
#   Creates the users on each running server in LEASEHOLD_ENDPOINTS, and checks the logins. It changes no user that exists.
#   Until a server has the user admin, it logs in by the URL, or by LEASEHOLD_USER and LEASEHOLD_PASSWORD.
#   That login stops working if it is a `requirepass`. Each URL must name a single server.
#   Each server needs an aclfile. If it has none, restart it with the output of --print as that file, because an empty
#   file would switch its `requirepass` off. The user `default` keeps its rights, which the append-only file needs.
#   --no-save   for servers without an aclfile, which forget their users when they restart
set -eu
umask 077
file="$HOME/leasehold-users" rules="$(dirname "$0")/leasehold.acl" must_save=true
if [ "${1:-}" = --no-save ]; then
    must_save=false
    shift
fi

if [ "${1:-}" = --help ]; then
    sed -n '2,/^set /s/^# \{0,1\}//p' "$0"
    exit
fi

fail() {
    echo "users.sh: $1" >&2
    exit 1
}

# Texts in the format of redis-cli's input. A URL's percent-encoding becomes that format's \x.
quoted() { printf '"%s"\n' "$(printf '%s\n' "$1" | sed 's/["\\]/\\&/g')"; }
decoded() { quoted "$1" | sed 's/%\([0-9A-Fa-f][0-9A-Fa-f]\)/\\x\1/g'; }
option() { printf '%s\n' "$query" | tr '&' '\n' | sed -n "s/^$1=//p" | tail -n 1 | sed "s/+/$plus/g"; }

# Takes the present URL apart. `server` is the URL without its login, which no message may show. `own_login` is a command, or empty.
read_url() {
    scheme="$(printf '%s\n' "${url%%://*}" | tr '[:upper:]' '[:lower:]')" place="${url#*://}" account='' query='' tls='' socket='' plus=' '
    case "$scheme" in
        redis | valkey) ;;
        rediss | valkeys) tls=--tls ;;
        unix | *+unix | redis+socket) socket=/ plus=+ ;;
        *) fail "LEASEHOLD_ENDPOINTS must list each server by itself, with redis://, rediss:// or unix://" ;;
    esac
    case "$place" in *@*) account="${place%@*}" place="${place##*@}" ;; esac
    case "$account" in *\?*password=*) fail "write the @ in the options of a URL as %40" ;; esac
    case "$place" in *\?*) query="${place#*\?}" place="${place%%\?*}" ;; esac
    if [ -n "$socket" ]; then socket="/${place#*/}" place="$socket"; else place="${place%%/*}"; fi
    server="$scheme://$place" host="$place" port=6379
    case "${place##*]}" in *:*) host="${place%:*}" port="${place##*:}" ;; esac
    host="$(printf '%s\n' "$host" | tr -d '[]')"

    name="${account%%:*}" secret=''
    case "$account" in *:*) secret="${account#*:}" ;; esac
    name="${name:-$(option username)}" secret="${secret:-$(option password)}" own_login=''
    if [ -n "$secret" ]; then
        own_login="AUTH $(decoded "${name:-default}") $(decoded "$secret")"
    elif [ -n "${LEASEHOLD_PASSWORD:-}" ]; then
        own_login="AUTH $(quoted "${LEASEHOLD_USER:-default}") $(quoted "$LEASEHOLD_PASSWORD")"
    fi
}

# ask OPTION...: sends the commands on standard input, so that no password appears in a list of processes. Errors are part of the
# output, without the arguments that a server may repeat.
ask() {
    if [ -n "$socket" ]; then set -- -s "$socket" "$@"; else set -- -h "$host" -p "$port" ${tls:+"$tls"} "$@"; fi
    redis-cli --no-auth-warning "$@" 2>&1 | tr -d '\r' | sed 's/, with args beginning.*//'
}

password_of() { sed -n "s/^ACL SETUSER $1 [^>]*>//p" "$file"; }
users_in_file() { sed -n 's/^ACL SETUSER \([^ ]*\) .*/\1/p' "$file" | grep -vx default; }
has_passwords() { [ -s "$file" ] && [ -n "$(password_of admin)" ]; }

# after LOGIN OPTION...: logs in, and then sends the commands on standard input. The first line is the reply to the login.
after() {
    login="$1"
    shift
    { printf '%s\n' "$login" && cat; } | (unset REDISCLI_AUTH VALKEYCLI_AUTH && ask "$@")
}
as() {
    login="AUTH $1 $(password_of "$1")"
    shift
    after "$login" "$@"
}
logs_in() { [ "$(as "$@" </dev/null)" = OK ]; }

# Sends the commands on standard input as `admin`, or with the URL's login until the server has that user.
administer() {
    if has_passwords && logs_in admin "$@"; then
        as admin "$@" | sed 1d
    elif [ -n "$own_login" ]; then
        after "$own_login" "$@" | sed '1{/^OK$/d;}'
    else
        ask "$@"
    fi
}

# Sets `present` to the server's users.
list_users() {
    present="$(echo ACL USERS | administer "$@")"
    is_present default && return
    cause="$(printf '%s\n' "$present" | head -n 1)"
    case "$cause" in
        NOAUTH* | WRONGPASS*)
            ! has_passwords || fail "$server refuses the user admin with the password in $file, and any other login ($cause). Correct that file"
            fail "$server refuses the login ($cause). Put its password into the URL or LEASEHOLD_PASSWORD. If it has these users already, copy $file from the machine that created them"
            ;;
        NOPERM* | ERR* | DENIED*) fail "$server does not list its users ($cause). Log in as a user that may run ACL" ;;
        *) fail "$server does not answer (${cause:-no reply}). Start it, or correct its URL or the options for TLS" ;;
    esac
}
is_present() { printf '%s\n' "$present" | grep -qxF "$1"; }

save() {
    ! "$must_save" || echo ACL SAVE | administer "$@" | grep -qx OK ||
        fail "$server cannot save users, so a restart would undo this script. Start it with an aclfile that it can write, and that contains the output of users.sh --print: an empty one opens the server"
}

# Writes the file of passwords, unless it exists.
draw_passwords() {
    ! has_passwords || return 0
    grep -qs '^user admin ' "$rules" || fail "$rules is missing or damaged; run this script where it lies in a clone"
    ! grep -qs '^ACL SETUSER ' "$file" || fail "$file lacks the user admin. Restore that file, or move it away"
    while IFS=" " read -r _ user rights; do
        password="$(od -An -N32 -tx1 /dev/urandom | tr -d ' \n')"
        [ "${#password}" = 64 ] || fail "/dev/urandom gives no password"
        echo "ACL SETUSER $user $rights >$password"
    done <"$rules" >"$file.new"
    mv "$file.new" "$file"
    echo "the passwords are in $file; keep that file" >&2
}

if [ "${1:-}" = --print ]; then
    command -v sha256sum >/dev/null || fail "install sha256sum"
    draw_passwords
    tr -d '\r' <"$file" | grep '^ACL SETUSER ' | while read -r _ _ rule; do
        echo "user ${rule%% >*} #$(printf %s "${rule#* >}" | sha256sum | cut -c1-64)"
    done
    exit
fi

# A comma or a space ends a URL only before the next one, because a password may have both.
urls="$(printf '%s\n' "${LEASEHOLD_ENDPOINTS:-}" | tr '\r\n\t' '   ' | sed 's|^[, ]*||; s|[, ]*$||; s|[, ][, ]*\([A-Za-z+-]*://\)|\
\1|g')"
IFS='
'
set -f
[ -n "$urls" ] || fail "set LEASEHOLD_ENDPOINTS to the URLs of the servers"
command -v redis-cli >/dev/null || fail "install redis-cli"

# All servers come first, so that no empty one gets other passwords than those in use.
for url in $urls; do
    read_url
    list_users "$@"
    if has_passwords; then
        for user in $(users_in_file); do
            ! is_present "$user" || logs_in "$user" "$@" ||
                fail "$server has another password for the user $user than $file. Put the one in use into that file; nothing was changed"
        done
    elif is_present admin || is_present leasehold; then
        fail "$server has its users already, and $file lacks their passwords. Copy that file from the machine that created the users"
    fi
    save "$@"
done

draw_passwords

for url in $urls; do
    read_url
    list_users "$@"
    for user in $(users_in_file); do
        is_present "$user" || grep "^ACL SETUSER $user " "$file" | administer "$@" >/dev/null
        logs_in "$user" "$@" || fail "the user $user cannot log in to $server. Check that the server allows ACL SETUSER, and read its log"
    done
    # Last, so that a failure locks nobody out.
    grep '^ACL SETUSER default ' "$file" | administer "$@" >/dev/null
    case "$(echo PING | (unset REDISCLI_AUTH VALKEYCLI_AUTH && ask "$@"))" in
        NOAUTH*) ;;
        *) fail "$server is still open, or does not answer. Check that $file switches the user default off" ;;
    esac
    save "$@"
    echo "$server: every user can log in, and nobody can without a password"
    # Redis does not close those connections, so their clients seem to work until the server restarts.
    addresses="$(echo CLIENT LIST | administer "$@" | sed -n '/ user=default /s/.* addr=\([^ ]*\) .*/\1/p' | tr '\n' ' ')"
    [ -z "$addresses" ] || echo "warning: these clients of $server have no password, and fail when they reconnect: $addresses" >&2
done
