#pragma once

/// The page docs/reference/problems.md, as UTF-8 text that ends with a zero byte. It is part of the program.
const char *_Nonnull wolfscale_problems_page(void);
