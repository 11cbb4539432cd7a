// Shows ThreadSanitizer the contended paths of `Synchronization.Mutex`. They are in the uninstrumented standard library,
// so every contended lock would be reported as a race. scripts/sanitize.sh links this with `--wrap` for both symbols.
#include <sanitizer/tsan_interface.h>
#include <stdint.h>

#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"
#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

SWIFT void real_lock(uint32_t thread, void *mutex SELF) __asm__("__real_" LOCK);
SWIFT void real_unlock(void *mutex SELF) __asm__("__real_" UNLOCK);
SWIFT void lock(uint32_t thread, void *mutex SELF) __asm__("__wrap_" LOCK);
SWIFT void unlock(void *mutex SELF) __asm__("__wrap_" UNLOCK);

SWIFT void lock(uint32_t thread, void *mutex SELF) {
    real_lock(thread, mutex);
    __tsan_acquire(mutex);
}

SWIFT void unlock(void *mutex SELF) {
    __tsan_release(mutex);
    real_unlock(mutex);
}
