#!/bin/sh
# Gives servers the Redis users of leasehold.acl, and switches the user `default` off. The passwords are in ~/leasehold-users.
#
# usage: users.sh --print
#   Prints the aclfile for a server that has not started yet. It contains only hashes.
#
# usage: users.sh [--no-save] [options of redis-cli]
#   Creates the users on each running server in LEASEHOLD_ENDPOINTS, and checks the logins. It changes no user that exists.
#   --no-save   for servers without an aclfile, which forget their users when they restart
set -eu
umask 077
file="$HOME/leasehold-users" rules="$(dirname "$0")/leasehold.acl" must_save=true
if [ "${1:-}" = --no-save ]; then
    must_save=false
    shift
fi

fail() {
    echo "users.sh: $1" >&2
    exit 1
}

# Sets `server` to the present URL without its login, which no message may show.
name_server() {
    server="$(printf '%s\n' "$url" | sed 's|://.*@|://|; s|?.*||; /^unix/!s|\(://[^/]*\)/.*|\1|')"
}

# ask URL OPTION...: sends the commands on standard input, so that no password appears in a list of processes.
ask() {
    case "$1" in
        unix://*) where=-s target="${1#unix://}" ;;
        *) where=-u target="$1" ;;
    esac
    shift
    redis-cli --no-auth-warning "$where" "$target" "$@" 2>/dev/null | tr -d '\r'
}

password_of() { sed -n "s/^ACL SETUSER $1 [^>]*>//p" "$file"; }
users_in_file() { sed -n 's/^ACL SETUSER \([^ ]*\) .*/\1/p' "$file" | grep -vx default; }
has_passwords() { [ -s "$file" ] && [ -n "$(password_of admin)" ]; }

# as USER OPTION...: logs in, and then sends the commands on standard input. The first line is the reply to the login.
as() {
    login="AUTH $1 $(password_of "$1")"
    shift
    { echo "$login" && cat; } | (unset REDISCLI_AUTH && ask "$server" "$@")
}
logs_in() { [ "$(as "$@" </dev/null)" = OK ]; }

# Sends the commands on standard input as `admin`, or with the URL's login until the server has that user.
administer() {
    if has_passwords && logs_in admin "$@"; then
        as admin "$@" | sed 1d
    else
        case "$url" in unix://*) ask "$server" "$@" ;; *) ask "$(printf '%s\n' "$url" | sed 's|?.*||')" "$@" ;; esac
    fi
}

# Sets `present` to the server's users.
list_users() {
    present="$(echo ACL USERS | administer "$@")"
    [ -n "$present" ] || fail "$server does not answer. Start it, or correct its URL: this needs redis://, rediss:// or unix://"
    is_present default && return
    has_passwords || fail "$server needs a password, and $file has none. Copy that file from the machine that created the users"
    fail "$server refuses the user admin with the password in $file. Correct that file"
}
is_present() { printf '%s\n' "$present" | grep -qxF "$1"; }

# Writes the file of passwords, unless it exists.
draw_passwords() {
    ! has_passwords || return 0
    grep -qs '^user admin ' "$rules" || fail "$rules is missing or damaged; run this script where it lies in a clone"
    ! grep -qs '^ACL SETUSER ' "$file" || fail "$file lacks the user admin. Restore that file, or move it away"
    while read -r _ user rights; do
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

urls="$(printf '%s\n' "${LEASEHOLD_ENDPOINTS:-}" | tr , ' ')"
set -f
[ -n "$urls" ] || fail "set LEASEHOLD_ENDPOINTS to the URLs of the servers"
command -v redis-cli >/dev/null || fail "install redis-cli"

# All servers come first, so that no empty one gets other passwords than those in use.
for url in $urls; do
    name_server
    list_users "$@"
    if has_passwords; then
        for user in $(users_in_file); do
            ! is_present "$user" || logs_in "$user" "$@" ||
                fail "$server has another password for the user $user than $file. Put the one in use into that file; nothing was changed"
        done
    elif is_present admin || is_present leasehold; then
        fail "$server has its users already, and $file lacks their passwords. Copy that file from the machine that created the users"
    fi
done

draw_passwords

unsaved=
for url in $urls; do
    name_server
    list_users "$@"
    for user in $(users_in_file); do
        is_present "$user" || grep "^ACL SETUSER $user " "$file" | administer "$@" >/dev/null
        logs_in "$user" "$@" || fail "the user $user cannot log in to $server. Check that the server allows ACL SETUSER, and read its log"
    done
    # Last, so that a failure locks nobody out.
    grep '^ACL SETUSER default ' "$file" | administer "$@" >/dev/null
    case "$(echo PING | (unset REDISCLI_AUTH && ask "$server" "$@"))" in
        NOAUTH*) ;;
        *) fail "$server is still open, or does not answer. Check that $file switches the user default off" ;;
    esac
    if "$must_save" && [ "$(echo ACL SAVE | administer "$@")" != OK ]; then unsaved="$unsaved $server"; fi
    echo "$server: every user can log in, and nobody can without a password"
    # Redis does not close those connections, so their clients seem to work until the server restarts.
    addresses="$(echo CLIENT LIST | administer "$@" | sed -n '/ user=default /s/.* addr=\([^ ]*\) .*/\1/p' | tr '\n' ' ')"
    [ -z "$addresses" ] || echo "warning: these clients of $server have no password, and fail when they reconnect: $addresses" >&2
done
[ -z "$unsaved" ] || fail "ACL SAVE failed, so a restart opens these servers again:$unsaved. Give each an aclfile that it can write"
