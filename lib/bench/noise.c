/* The spread of repeated runs; see noise.h. */
#include "lib/bench/noise.h"

#include <math.h>

#include "lib/base/check.h"

/* Stands for 0, which has no logarithm. Results have no smaller figure. */
constexpr double LEAST_VALUE = 0.001;
/* The least deviation that the test assumes. Latencies are rounded to buckets of 0.8 %, so equal
 * values do not prove that there is no noise. */
constexpr double LEAST_DEVIATION = 0.004;

/* Adds a value by Welford's method, which does not subtract large sums from each other. */
static void add_moments(struct noise_moments *m, unsigned count, double value)
{
    double distance = value - m->mean;
    m->mean += distance / count;
    m->squares += distance * (value - m->mean);
}

void noise_add(struct noise *n, double value)
{
    n->min = n->count > 0 ? fmin(n->min, value) : value;
    n->max = fmax(n->max, value);
    n->count++;
    add_moments(&n->plain, n->count, value);
    add_moments(&n->logarithmic, n->count, log(fmax(value, LEAST_VALUE)));
}

double noise_deviation(const struct noise *n)
{
    return n->count > 1 ? sqrt(n->plain.squares / (n->count - 1)) : 0;
}

/* Returns the probability that a variable with Student's distribution exceeds t >= 0 (Abramowitz and
 * Stegun, 26.7.3 and 26.7.4). */
static double student_tail(double t, unsigned freedom)
{
    const bool odd = freedom % 2 == 1;
    const double angle = atan(t / sqrt(freedom)), cosine = cos(angle);
    double sum = 0, term = odd ? cosine : 1;
    for (unsigned power = odd; power + 2 <= freedom; power += 2) {
        sum += term;
        term *= cosine * cosine * (power + 1) / (power + 2);
    }
    double within = odd ? (angle + sin(angle) * sum) / M_PI_2 : sin(angle) * sum;
    return (1 - within) / 2;
}

double noise_chance(const struct noise *a, const struct noise *b)
{
    ASSERT(a->count > 0 && b->count > 0 && a->count + b->count > 2);
    unsigned freedom = a->count + b->count - 2;
    double deviation = sqrt((a->logarithmic.squares + b->logarithmic.squares) / freedom);
    double error = fmax(deviation, LEAST_DEVIATION) * sqrt(1.0 / a->count + 1.0 / b->count);
    return student_tail(fabs(b->logarithmic.mean - a->logarithmic.mean) / error, freedom);
}
