#include "global_executor_hook.h"

typedef __attribute__((swiftcall)) void (*enqueue_function)(void *job);

// The Swift runtime exports this variable for custom executors (swift/Runtime/Concurrency.h).
extern __attribute__((swiftcall)) void (*swift_task_enqueueGlobal_hook)(void *job, enqueue_function original);

static bool (*take_job)(void *job);

static __attribute__((swiftcall)) void enqueue(void *job, enqueue_function original) {
    if (!take_job(job)) original(job);
}

void intercept_global_executor(bool (*take)(void *job)) {
    take_job = take;
    __atomic_store_n(&swift_task_enqueueGlobal_hook, enqueue, __ATOMIC_RELEASE);
}
