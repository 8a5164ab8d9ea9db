# Load for a frontend that restarts: 200 idle IMAP clients, and loops of IMAP logins and LMTP deliveries. It runs until
# the file "stop" exists. Each attempt prints: protocol, outcome, seconds until the greeting.
use strict;
use IO::Socket::INET;
use IO::Socket::UNIX;
use Time::HiRes qw(time sleep);

my ($password) = @ARGV;
$| = 1;
$SIG{PIPE} = 'IGNORE';

sub imap { IO::Socket::INET->new('127.0.0.1:143') }

# The socket admits only Postfix's user.
sub lmtp {
	local $> = scalar getpwnam 'postfix';
	IO::Socket::UNIX->new('/run/murder-mta/lmtp.sock');
}

# Sends a command, and reports whether the reply that matches $last also matches $good.
sub exchange {
	my ($conn, $command, $last, $good) = @_;
	local $_;
	print $conn "$command\r\n";
	while (<$conn>) { return /$good/ if /$last/ }
	return 0;
}

sub login { exchange($_[0], qq(a LOGIN jane "$password"), '^a ', '^a OK') && exchange($_[0], 'b EXAMINE INBOX', '^b ', '^b OK') }

sub deliver {
	my ($conn) = @_;
	for ('LHLO load', 'MAIL FROM:<>', 'RCPT TO:<jane@example.org>', 'DATA', "Subject: restart $$ " . time . "\r\n\r\n.") {
		exchange($conn, $_, '^\d{3} ', '^[23]') or return 0;
	}
	return 1;
}

for (['imap', \&imap, \&login], ['lmtp', \&lmtp, \&deliver]) {
	my ($name, $connect, $use) = @$_;
	next if fork;
	until (-e 'stop') {
		my $began = time;
		my $conn = $connect->();
		my $greeted = $conn && readline($conn) =~ /^(\* OK|220) /;
		my $waited = time - $began;
		printf "%s %s %.3f\n", $name, !$greeted ? 'refused' : $use->($conn) ? 'ok' : 'interrupted', $waited;
		undef $conn;
		sleep 0.05;
	}
	exit;
}
until (-e 'stop') {
	my @idle = map { imap() } 1 .. 200;
	sleep 5;
}
1 while wait > 0;
print "done\n";
