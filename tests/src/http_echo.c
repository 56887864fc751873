// The backend for tests of HTTP routes: http-echo PORT VERSION.
// It responds with "version: VERSION" and the request's head, and echoes short WebSocket messages.
// After SIGTERM it accepts no connection, and exits when the open ones have ended.
#define _GNU_SOURCE
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

// Many servers close idle connections this early.
enum { IDLE_MS = 2000, POLL_MS = 20, MAX_HEAD = 8192 };

static const char *version;
static atomic_int is_stopping, connections;

static void stop(int signal) { (void)signal; is_stopping = 1; }

static int is_readable(int fd, int ms) { return poll(&(struct pollfd){fd, POLLIN, 0}, 1, ms) > 0; }

static int read_all(int fd, void *to, long length) { return !length || recv(fd, to, length, MSG_WAITALL) == length; }

static int read_head(int fd, char *head) {
    for (int length = 1; length < MAX_HEAD && read_all(fd, head + length - 1, 1); length++) {
        head[length] = 0;
        if (length >= 4 && !strcmp(head + length - 4, "\r\n\r\n")) return 1;
    }
    return 0;
}

// The client always sends the example key of RFC 6455, so the accept value is a constant.
static void echo_messages(int fd) {
    dprintf(fd, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                "Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n");
    unsigned char frame[2 + 127], mask[4];
    while (read_all(fd, frame, 2) && read_all(fd, mask, 4) && read_all(fd, frame + 2, frame[1] &= 127)) {
        for (int i = 0; i < frame[1]; i++) frame[2 + i] ^= mask[i % 4];
        if (write(fd, frame, 2 + frame[1]) < 0) return;
    }
}

// Returns whether the connection stays open.
static int respond(int fd) {
    char head[MAX_HEAD], body[MAX_HEAD];
    if (!is_readable(fd, IDLE_MS) || !read_head(fd, head)) return 0;
    if (strcasestr(head, "\nupgrade: websocket")) {
        echo_messages(fd);
        return 0;
    }
    const char *field = strcasestr(head, "\ncontent-length:");
    long length = field ? atol(strchr(field, ':') + 1) : 0;
    if (length > MAX_HEAD || !read_all(fd, body, length)) return 0;
    int is_last = is_stopping;
    dprintf(fd, "HTTP/1.1 200 OK\r\nContent-Length: %zu\r\n%s\r\nversion: %s\r\n%s",
            strlen("version: \r\n") + strlen(version) + strlen(head), is_last ? "Connection: close\r\n" : "", version, head);
    return !is_last;
}

static void *serve(void *fd) {
    while (respond((long)fd)) {}
    close((long)fd);
    connections--;
    return NULL;
}

int main(int count, char **words) {
    if (count != 3) return 2;
    version = words[2];
    signal(SIGTERM, stop);
    signal(SIGPIPE, SIG_IGN);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(words[1]))};
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 128)) return 1;
    while (!is_stopping) {
        long fd = is_readable(listener, POLL_MS) ? accept(listener, NULL, NULL) : -1;
        if (fd < 0) continue;
        pthread_t thread;
        connections++;
        if (pthread_create(&thread, NULL, serve, (void *)fd)) return 1;
        pthread_detach(thread);
    }
    close(listener);
    while (connections) poll(NULL, 0, POLL_MS);
    return 0;
}
