#pragma once
#include <stdbool.h>

/// Offers `take` each job that is bound for Swift's global thread pool. If it returns false, the pool runs the job.
void intercept_global_executor(bool (*_Nonnull take)(void *_Nonnull job));
