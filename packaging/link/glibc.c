// Stand-ins for the functions that Debian 12's glibc has only in a newer version than RHEL 9's, which is 2.34.
#include <math.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

// Foundation refers to these two. hypotl has not changed its version, and its result is at least as precise.
double hypot(double x, double y) { return (double)hypotl(x, y); }
float hypotf(float x, float y) { return (float)hypotl(x, y); }

// libstdc++ refers to this one, for std::random_device. glibc's own also aborts without the kernel's entropy.
uint32_t arc4random(void) {
    uint32_t value;
    if (getentropy(&value, sizeof value) != 0) abort();
    return value;
}
