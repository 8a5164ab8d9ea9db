#!/bin/bash
# traffic.sh 'HOST...' PASSWORD: stores mail for jane by LMTP and by IMAP, until the file "stop" exists.
# A failure is retried at the next host, as an MTA or a mail client would. Each message prints: outcome, ID, attempts, seconds.
hosts=($1) password=$2

message() { printf 'Subject: %s\r\n\r\nBody of %s\r\n' "$1" "$1"; }

# reply returns 0 for success, 2 for a permanent failure, and 1 for any other.
reply() {
	while read -r -t 60 line <&3; do
		case $line in
		???-*) ;;
		[23]*) return 0 ;;
		5*) echo "$(date +%T) $line" >&2; return 2 ;;
		*) break ;;
		esac
	done
	echo "$(date +%T) LMTP: ${line:-closed}" >&2
	return 1
}

lmtp() (
	exec 3<>"/dev/tcp/$host/24" && reply || return
	for command in 'LHLO traffic' 'MAIL FROM:<>' 'RCPT TO:<jane@example.org>' DATA "$(message "$1")"$'\n.'; do
		printf '%s\r\n' "$command" >&3 && reply || return
	done
)

imap() {
	message "$1" >traffic.eml
	said=$(curl -sSk -m 60 -u "jane:$password" "imaps://$host/INBOX" -T traffic.eml 2>&1) && return
	echo "$(date +%T) $said" >&2
	return 1
}

send() {
	local began=$SECONDS attempt
	for ((attempt = 1; ; attempt++)); do
		host=${hosts[failures % ${#hosts[@]}]}
		"$1" "$2"
		case $? in
		0) echo "acknowledged $2 $attempt $((SECONDS - began))"; return ;;
		2) echo "bounced $2 $attempt $((SECONDS - began))"; return ;;
		esac
		failures=$((failures + 1))
		sleep 1
	done
}

for protocol in lmtp imap; do
	until [ -e stop ]; do
		send $protocol "traffic-$protocol-$$-$((++n))"
		sleep 0.3
	done &
done
wait
touch stopped
