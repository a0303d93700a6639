/*
 * pam_pgctl.so passes the user name and password of a PostgreSQL login to the pgctl daemon, which checks the password
 * as an OAuth2 token. It runs inside the backend, so it has no threads, TLS or JSON, and never blocks indefinitely.
 *
 * Options:
 *   socket=PATH   the daemon's socket; by default the first of unix_socket_directories, followed by "-pam/socket"
 *   timeout=N     seconds to wait for the daemon, 1 to 60; by default 8
 *
 * pamoauth/server.go describes the protocol. Run `make pam-module` after changing this file.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <security/pam_ext.h>
#include <security/pam_modules.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

/* Lets a test verify that the checked-in builds were made from this source. */
const char pam_pgctl_source[] = SOURCE_SHA256;

/*
 * Variables of the postgres executable, absent in other programs. PostgreSQL's signal handlers only set
 * ProcDiePending, so a module that ignores it delays both a fast shutdown and authentication_timeout.
 */
extern volatile sig_atomic_t ProcDiePending __attribute__((weak));
extern char *Unix_socket_directories __attribute__((weak));

enum { DEFAULT_TIMEOUT = 8, MAX_TIMEOUT = 60, POLL_MS = 50, REPLY_SIZE = 4 };

struct options {
	struct sockaddr_un address;
	long timeout;
};

static bool set_path(struct options *o, const char *path, size_t length, const char *suffix)
{
	int n = snprintf(o->address.sun_path, sizeof o->address.sun_path, "%.*s%s", (int)length, path, suffix);
	return path[0] == '/' && n > 0 && (size_t)n < sizeof o->address.sun_path;
}

static bool set_timeout(struct options *o, const char *text)
{
	char *end;
	o->timeout = strtol(text, &end, 10);
	return *end == '\0' && o->timeout >= 1 && o->timeout <= MAX_TIMEOUT;
}

/* An unknown, repeated or invalid option is an error: a typing mistake must not go unnoticed. */
static bool parse_options(pam_handle_t *pamh, int argc, const char **argv, struct options *o)
{
	for (int i = 0; i < argc; i++) {
		bool ok = false;
		if (strncmp(argv[i], "socket=", 7) == 0 && o->address.sun_path[0] == '\0')
			ok = set_path(o, argv[i] + 7, strlen(argv[i] + 7), "");
		else if (strncmp(argv[i], "timeout=", 8) == 0 && o->timeout == 0)
			ok = set_timeout(o, argv[i] + 8);
		if (!ok) {
			pam_syslog(pamh, LOG_ERR, "unknown, repeated or invalid option: %s", argv[i]);
			return false;
		}
	}
	if (o->timeout == 0)
		o->timeout = DEFAULT_TIMEOUT;
	if (o->address.sun_path[0] != '\0')
		return true;
	const char *dirs = &Unix_socket_directories ? Unix_socket_directories : NULL;
	if (dirs && set_path(o, dirs, strcspn(dirs, ","), "-pam/socket"))
		return true;
	pam_syslog(pamh, LOG_ERR, "the option socket is required");
	return false;
}

static long long now_ms(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1000LL + t.tv_nsec / 1000000;
}

/* Waits briefly for events on fd after a call has failed with errno. Returns whether to repeat that call. */
static bool retry(int fd, short events, long long deadline)
{
	if (errno != EAGAIN && errno != EINTR)
		return false;
	poll(&(struct pollfd){.fd = fd, .events = events}, 1, POLL_MS);
	return !(&ProcDiePending && ProcDiePending) && now_ms() < deadline;
}

/* Connects to a daemon that runs as root or, as in `pgctl dev`, as PostgreSQL's own user. */
static bool connect_to_daemon(int fd, const struct sockaddr_un *address, long long deadline)
{
	while (connect(fd, (const struct sockaddr *)address, sizeof *address) != 0)
		if (!retry(-1, 0, deadline)) /* a full backlog cannot be polled for */
			return false;
	struct ucred peer;
	socklen_t size = sizeof peer;
	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && (peer.uid == 0 || peer.uid == geteuid());
}

static bool send_all(int fd, const void *data, size_t size, long long deadline)
{
	for (size_t sent = 0; sent < size;) {
		ssize_t n = send(fd, (const char *)data + sent, size - sent, MSG_NOSIGNAL);
		if (n >= 0)
			sent += n;
		else if (!retry(fd, POLLOUT, deadline))
			return false;
	}
	return true;
}

static bool send_field(int fd, const char *text, long long deadline)
{
	uint32_t size = htonl(strlen(text));
	return send_all(fd, &size, sizeof size, deadline) && send_all(fd, text, strlen(text), deadline);
}

/* Reads until the daemon closes the connection. Anything but an exact reply means that it is unavailable. */
static int receive_verdict(int fd, long long deadline)
{
	char reply[REPLY_SIZE + 1];
	size_t size = 0;
	for (ssize_t n; size < sizeof reply && (n = recv(fd, reply + size, sizeof reply - size, 0)) != 0;) {
		if (n > 0)
			size += n;
		else if (!retry(fd, POLLIN, deadline))
			return PAM_AUTHINFO_UNAVAIL;
	}
	if (size == REPLY_SIZE && memcmp(reply, "PASS", REPLY_SIZE) == 0)
		return PAM_SUCCESS;
	if (size == REPLY_SIZE && memcmp(reply, "DENY", REPLY_SIZE) == 0)
		return PAM_AUTH_ERR;
	return PAM_AUTHINFO_UNAVAIL;
}

int pam_sm_authenticate(pam_handle_t *pamh, int flags, int argc, const char **argv)
{
	(void)flags;
	struct options o = {.address.sun_family = AF_UNIX};
	if (!parse_options(pamh, argc, argv, &o))
		return PAM_SERVICE_ERR;

	const char *user = NULL, *token = NULL;
	const void *host = NULL;
	int status = pam_get_user(pamh, &user, NULL);
	if (status == PAM_SUCCESS)
		status = pam_get_authtok(pamh, PAM_AUTHTOK, &token, NULL);
	if (status == PAM_SUCCESS)
		status = pam_get_item(pamh, PAM_RHOST, &host);
	if (status != PAM_SUCCESS)
		return status;
	if (!user || !token)
		return PAM_AUTH_ERR;

	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return PAM_AUTHINFO_UNAVAIL;
	long long deadline = now_ms() + o.timeout * 1000;
	status = PAM_AUTHINFO_UNAVAIL;
	if (connect_to_daemon(fd, &o.address, deadline) && send_all(fd, "PAM1", 4, deadline) &&
	    send_field(fd, user, deadline) && send_field(fd, host ? host : "", deadline) &&
	    send_field(fd, token, deadline))
		status = receive_verdict(fd, deadline);
	close(fd);
	return status;
}

/* PostgreSQL itself decides whether the role may log in. */
int pam_sm_acct_mgmt(pam_handle_t *pamh, int flags, int argc, const char **argv)
{
	(void)pamh, (void)flags, (void)argc, (void)argv;
	return PAM_SUCCESS;
}
