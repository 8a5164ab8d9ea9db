# Changes folders on the local Cyrus in three sessions, and connects to the agent's replication port, until the file "stop"
# exists. Prints "ok SECONDS" for each round, each failure, and finally "done".
use strict;
use warnings;
use IO::Socket::INET;
use Time::HiRes qw(time sleep);

$| = 1;
chomp(my $password = `cat /etc/cyrus/mover`);

sub command {
	my ($imap, $command) = @_;
	print $imap "a $command\r\n";
	while (<$imap>) {
		next unless /^a (\w+)/;
		print "failed: $_" if $1 ne 'OK';
		return;
	}
	die "Cyrus has closed the connection\n";
}

for my $session (1 .. 3) {
	next if fork;
	my $imap = IO::Socket::INET->new('127.0.0.1:143') or die "IMAP: $!\n";
	command($imap, "LOGIN mover $password");
	for (my $round = 0; !-e 'stop'; $round++) {
		my ($began, $name) = (time, "restart$session-$round");
		command($imap, $_) for "CREATE $name", "SETACL $name mover lrswipkxtecda", "RENAME $name $name-b", "DELETE $name-b";
		printf "ok %.2f\n", time - $began;
	}
	exit;
}
until (-e 'stop') {
	IO::Socket::INET->new('127.0.0.1:2006') or print "replication port: $!\n";
	sleep 0.05;
}
1 while wait > 0;
print "done\n";
