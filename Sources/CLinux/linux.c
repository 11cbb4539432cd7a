#define _GNU_SOURCE
#include "CLinux.h"
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <poll.h>
#include <sched.h>
#include <sys/mman.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Calls that Swift can't make itself: syscall(2) is variadic, and Glibc's module map leaves out what is not POSIX.

int wolfscale_pidfd_open(pid_t pid) { return (int)syscall(SYS_pidfd_open, pid, 0); }

int wolfscale_spawn_close_from(posix_spawn_file_actions_t *actions, int from) {
    return posix_spawn_file_actions_addclosefrom_np(actions, from);
}

int wolfscale_open_tun(const char *name) {
    int tun = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    if (tun < 0) return -1;
    struct ifreq request;
    memset(&request, 0, sizeof request);
    strncpy(request.ifr_name, name, IFNAMSIZ - 1);
    request.ifr_flags = IFF_TUN | IFF_NO_PI;
    if (ioctl(tun, TUNSETIFF, &request) == 0) return tun;
    int error = errno;
    close(tun);
    errno = error;
    return -1;
}

int wolfscale_socket_in(const char *path, int domain, int type) {
    int own = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    int other = open(path, O_RDONLY | O_CLOEXEC);
    int result = -1;
    if (own >= 0 && other >= 0 && setns(other, CLONE_NEWNET) == 0) {
        result = socket(domain, type | SOCK_CLOEXEC, 0);
        int error = errno;
        // A thread of somebody else's namespace would be worse than none.
        if (setns(own, CLONE_NEWNET) != 0) abort();
        errno = error;
    }
    int error = errno;
    if (own >= 0) close(own);
    if (other >= 0) close(other);
    errno = error;
    return result;
}

int wolfscale_wait_readable(const int *descriptors, unsigned count, long long nanoseconds) {
    struct pollfd polled[8];
    if (count > 8) {
        errno = EINVAL;
        return -1;
    }
    for (unsigned i = 0; i < count; i++) polled[i] = (struct pollfd){.fd = descriptors[i], .events = POLLIN};
    struct timespec limit = {.tv_sec = nanoseconds / 1000000000, .tv_nsec = nanoseconds % 1000000000};
    return ppoll(polled, count, nanoseconds < 0 ? NULL : &limit, NULL);
}

#include <malloc.h>

void wolfscale_tune_allocator(int mapped_from, int kept, int arenas) {
    mallopt(M_MMAP_THRESHOLD, mapped_from);
    mallopt(M_TRIM_THRESHOLD, kept);
    mallopt(M_ARENA_MAX, arenas);
}

void wolfscale_release_free_memory(void) { malloc_trim(0); }

int wolfscale_pipe(int ends[2]) { return pipe2(ends, O_CLOEXEC); }

int wolfscale_sync_filesystem(int descriptor) { return syncfs(descriptor); }

int wolfscale_free_beginning(int descriptor, long long length) {
    return fallocate(descriptor, FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE, 0, length);
}

static void name_end(const struct sockaddr *end, __be32 address[4], __be16 *port) {
    const struct sockaddr_in *v4 = (const void *)end;
    const struct sockaddr_in6 *v6 = (const void *)end;
    *port = v4->sin_port;
    if (end->sa_family == AF_INET) memcpy(address, &v4->sin_addr, 4);
    else memcpy(address, &v6->sin6_addr, 16);
}

long long wolfscale_socket_owner(const struct sockaddr *from, const struct sockaddr *to) {
    struct { struct nlmsghdr head; struct inet_diag_req_v2 body; } question = {
        .head = {.nlmsg_len = sizeof question, .nlmsg_type = SOCK_DIAG_BY_FAMILY, .nlmsg_flags = NLM_F_REQUEST},
        .body = {.sdiag_family = from->sa_family, .sdiag_protocol = IPPROTO_TCP, .idiag_states = ~0U,
                 .id.idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}},
    };
    name_end(from, question.body.id.idiag_src, &question.body.id.idiag_sport);
    name_end(to, question.body.id.idiag_dst, &question.body.id.idiag_dport);
    struct { struct nlmsghdr head; struct inet_diag_msg body; } answer;
    int kernel = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
    if (kernel < 0) return -1;
    int found = send(kernel, &question, sizeof question, 0) == sizeof question &&
                recv(kernel, &answer, sizeof answer, 0) == sizeof answer && answer.head.nlmsg_type == SOCK_DIAG_BY_FAMILY;
    close(kernel);
    // One that its process has closed has no inode, and may be called root's.
    return found && answer.body.idiag_inode != 0 ? (long long)answer.body.idiag_uid : -1;
}

long long wolfscale_birth_time(const char *path) {
    struct statx status;
    if (statx(AT_FDCWD, path, 0, STATX_BTIME, &status) != 0 || !(status.stx_mask & STATX_BTIME)) return -1;
    return status.stx_btime.tv_sec * 1000000000LL + status.stx_btime.tv_nsec;
}

int wolfscale_memory_file(void) { return memfd_create("wolfscale", MFD_CLOEXEC); }
