/* When preloaded, sends each connection for 127.0.0.1 to the same port at the address in LEASEHOLD_HOST.
 * network.rs builds this library, and has its proxies listen there. */
#include <arpa/inet.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

static struct in_addr host;

/* Redis later overwrites its environment with its process title. */
__attribute__((constructor)) static void read_host(void) {
    const char *text = getenv("LEASEHOLD_HOST");
    if (!text || inet_pton(AF_INET, text, &host) != 1) abort();
}

int connect(int socket, const struct sockaddr *to, socklen_t length) {
    struct sockaddr_in proxy;
    if (length >= sizeof proxy && to->sa_family == AF_INET) {
        proxy = *(const struct sockaddr_in *)to;
        if (proxy.sin_addr.s_addr == htonl(INADDR_LOOPBACK)) {
            proxy.sin_addr = host;
            return syscall(SYS_connect, socket, &proxy, sizeof proxy);
        }
    }
    return syscall(SYS_connect, socket, to, length);
}
