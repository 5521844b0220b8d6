#!/bin/sh
# A readiness probe for a Redis server, a replica or a node of a cluster. It succeeds if every member that the server has
# votes. A replica must follow its primary, whose members must vote. Otherwise it says why, and fails.
#
# usage: ready.sh [options of redis-cli]
#   SPACE   the namespace and the database, by default lh@0
#   TAGS    in a cluster, the hash tags in its members' keys; by default those of the default slots. Listed sets need none
#   CLI     another command than redis-cli
#
# Mount it from a ConfigMap, and give the StatefulSet these settings:
#
#   spec:
#     podManagementPolicy: Parallel # new pods become ready only together, once they have a set
#     template:
#       spec:
#         containers:
#           - name: redis
#             readinessProbe:
#               timeoutSeconds: 5 # in a cluster, it may ask other nodes
#               exec:
#                 command: [sh, /probe/ready.sh] # options of redis-cli may follow
#
# The Service needs `publishNotReadyAddresses: true`. With passwords, the probe needs `--user leasehold-operator` and
# `REDISCLI_AUTH`. Until a client has restored a server that lost its data, the probe says "Function not found". If no
# server has a set and the clients create none, no pod becomes ready until a person has followed "No set" in docs/runbooks.md.
set -eu
space="${SPACE:-lh@0}" limit=

# With --askpass, each call of redis-cli reads the password. So read it once, and repeat it.
password=
for option; do
    [ "$option" = --askpass ] || continue
    if [ -t 0 ]; then
        trap 'stty echo' EXIT
        trap 'exit 1' INT TERM
        stty -echo
        echo "Password:" >&2
    fi
    IFS= read -r password || true # the last line may lack its end
    break
done

ask() { printf '%s\n' "$password" 2>/dev/null | ${limit:+"$limit" 1} "${CLI:-redis-cli}" --no-auth-warning "$@" 2>&1 | tr -d '\r'; }
field() { echo "$info" | sed -n "s/^$1://p"; }
fail() {
    echo "$1"
    exit 1
}
expect_ready() {
    reply="$(ask "$@")"
    [ "$reply" = ready ] || fail "$reply"
}

# expect_member NAMESPACE OPTION...: sets `record`, if this server has that member.
expect_member() {
    member="$1"
    shift
    found="$(ask "$@" GET "$member:member")"
    case "$found" in MOVED*) return ;; esac
    expect_ready "$@" FCALL lh_ready 0 "$member@0"
    record="$found"
}

info="$(ask "$@" INFO replication cluster)"
case "$info" in
    # These errors repeat an argument, or a part of a URL, which may be a password.
    *"Unrecognized option"* | *"unknown command"* | *@*) fail "redis-cli failed: check its options, and how they are quoted" ;;
esac
case "$(field role):$(field master_link_status)" in
    master:) ;;
    slave:up) set -- "$@" -h "$(field master_host)" -p "$(field master_port)" ;;
    slave:*) fail "it does not follow its primary yet" ;;
    *) fail "$info" ;;
esac

if [ "$(field cluster_enabled)" != 1 ]; then
    expect_ready "$@" FCALL lh_ready 0 "$space"
    exit
fi

# The server's members of the URL's set. One of them tells whether that set lists others.
namespace="${space%@*}" tags="${TAGS:-41402 5405 39296}" record=
for tag in $tags; do
    expect_member "$namespace:{$tag}" "$@"
done
for tag in $tags; do
    case "$record" in *" started=1 "*) break ;; esac
    # A node that hangs must not make the others unready.
    record="$(limit="$(command -v timeout)" ask "$@" -c GET "$namespace:{$tag}:member")"
done
case "$record" in *" started=1 "*) ;; *) fail "no member of its cluster says which sets there are; see \`leasehold doctor\`" ;; esac
directory="$(echo "$record" | sed -n 's/.* set=\([0-9a-f]*\) .*/\1/p')" number=0
for set in $(echo "$record" | sed -n 's/.*;sets=[0-9]*:\([^;]*\);.*/\1/p' | tr + ' '); do
    number=$((number + 1))
    for tag in $(echo "$set" | tr . ' '); do
        expect_member "$namespace:$directory:$number:{$tag}" "$@"
    done
done
